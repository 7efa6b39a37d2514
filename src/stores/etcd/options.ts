/** The options of `etcdStore`, their defaults and their checks. */

import type { SecureContext } from "node:tls";
import { invalidOption } from "../../base/errors.ts";
import { type Logger, silentLogger } from "../../base/logger.ts";
import { integerOption } from "../../base/options.ts";
import { parseEndpoint, resolveEndpoints } from "../../net/endpoint.ts";
import { type ClientTls, clientSecurity } from "../../net/tls.ts";
import type { Login } from "./members.ts";

/** How to reach the keys of an oracle in etcd. */
export interface EtcdAccess {
  /** The client addresses of all members of the etcd cluster, HOST:PORT. */
  readonly endpoints: readonly string[];
  /**
   * All keys begin with it. Each oracle needs one of its own, and nothing else may write below it.
   * @defaultValue "/tsoracle/"
   */
  readonly prefix?: string | undefined;
  /** For an etcd with users. The user needs to read and write below `prefix`. */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** Encrypts the connections to etcd. `https://` before an endpoint does the same. */
  readonly tls?: ClientTls | undefined;
}

export interface EtcdStoreOptions extends EtcdAccess {
  /**
   * Where clients reach this process, HOST:PORT. The other processes refer them to it while it
   * serves.
   */
  readonly advertise: string;
  /**
   * Another process takes over when this one has been silent for this long, seconds, 2 to 60.
   * @defaultValue 3
   */
  readonly leaseSeconds?: number | undefined;
  readonly logger?: Logger | undefined;
}

export interface ResolvedAccess {
  /** HOST:PORT. */
  readonly endpoints: readonly string[];
  readonly login: Login | undefined;
  readonly prefix: string;
  readonly tls: SecureContext | undefined;
}

export interface ResolvedOptions extends ResolvedAccess {
  readonly advertise: string;
  readonly leaseSeconds: number;
  readonly logger: Logger;
}

const PREFIX_MAX = 256;

/** @throws OracleError TSO_INVALID_OPTION */
export function resolveOptions(options: EtcdStoreOptions): ResolvedOptions {
  return {
    ...resolveAccess(options),
    advertise: advertised(options.advertise),
    leaseSeconds: integerOption("leaseSeconds", options.leaseSeconds ?? 3, {
      from: 2,
      through: 60,
    }),
    logger: options.logger ?? silentLogger,
  };
}

/** @throws OracleError TSO_INVALID_OPTION */
export function resolveAccess(options: EtcdAccess): ResolvedAccess {
  const { prefix = "/tsoracle/", user, password } = options;
  const { endpoints, secure } = resolveEndpoints(options.endpoints, options.tls !== undefined);
  const security = secure ? clientSecurity(options.tls ?? {}) : undefined;
  if (prefix === "" || prefix.length > PREFIX_MAX)
    throw invalidOption(`prefix ${JSON.stringify(prefix)} must have 1 to ${PREFIX_MAX} characters`);
  if ((user === undefined) !== (password === undefined))
    throw invalidOption("user and password go together");
  return {
    endpoints,
    login: user === undefined || password === undefined ? undefined : { name: user, password },
    prefix: prefix.endsWith("/") ? prefix : `${prefix}/`,
    tls: security?.context,
  };
}

function advertised(text: string): string {
  const parsed = parseEndpoint(text);
  if (parsed === undefined)
    throw invalidOption(`advertise ${JSON.stringify(text)} must be HOST:PORT, with a port from 1`);
  const { endpoint } = parsed;
  if (/^(?:0\.0\.0\.0|\[(?:0*:)*:?0*\]):/.test(endpoint))
    throw invalidOption(
      `advertise ${endpoint} is no address that clients can connect to: give this machine's name`,
    );
  return endpoint;
}
