/** Selects the HTTP proxy for an endpoint from environment variables. */

import { BlockList, isIP } from "node:net";
import { unescape as percentDecoded } from "node:querystring";
import { invalidOption, type OracleError } from "../base/errors.ts";
import { bareHost, isWildcardHost } from "../base/host-port.ts";
import { isLoopbackHost } from "./loopback.ts";

export interface HttpProxy {
  /** An IPv6 address has no brackets. */
  readonly host: string;
  readonly port: number;
  /** The value of the `Proxy-Authorization` header. It is a secret. */
  readonly authorization: string | undefined;
}

type Environment = Readonly<Record<string, string | undefined>>;

/**
 * The first of these variables that is set and not empty is used. HTTP_PROXY is deliberately
 * omitted, because in a CGI script a request's `Proxy` header would set it.
 */
const PROXIES = ["grpc_proxy", "GRPC_PROXY", "https_proxy", "HTTPS_PROXY", "http_proxy"];
const EXCEPTIONS = ["no_grpc_proxy", "NO_GRPC_PROXY", "no_proxy", "NO_PROXY"];

const DEFAULT_PORT = 80;

/**
 * Returns the proxy for `endpoint`, whose host may have brackets, or `undefined` for a direct
 * connection. Connections to the local machine are always direct.
 * @throws OracleError TSO_INVALID_OPTION if the proxy setting is invalid. The message includes the
 * variable's name but not its value, which may contain a password.
 */
export function proxyFor(
  endpoint: { readonly host: string; readonly port: number },
  env: Environment,
): HttpProxy | undefined {
  const name = PROXIES.find((each) => isSet(env[each]));
  if (name === undefined) return undefined;
  const host = canonical(endpoint.host);
  if (
    isThisMachine(host) ||
    isExcepted(host, env[EXCEPTIONS.find((each) => isSet(env[each])) ?? ""] ?? "")
  ) {
    return undefined;
  }
  return readProxy(name, env[name] ?? "");
}

function isSet(value: string | undefined): boolean {
  return value !== undefined && value !== "";
}

/**
 * The canonical form of an address or a name: `::1` for `0:0::1`, `127.0.0.1` for `127.1`,
 * `example.com` for `Example.com.`.
 */
function canonical(host: string): string {
  const bare = bareHost(host);
  const text = isIP(bare) === 6 ? `[${bare}]` : bare;
  const url = URL.canParse(`http://${text}`)
    ? new URL(`http://${text}`).hostname
    : text.toLowerCase();
  return bareHost(url).replace(/\.$/, "");
}

/** Connecting to a wildcard address also reaches this machine. */
function isThisMachine(host: string): boolean {
  return isLoopbackHost(host) || isWildcardHost(host) || host.endsWith(".localhost");
}

/**
 * Whether the list in NO_PROXY covers `host`. The rules are those of curl, so that both use the
 * same route. `*` alone covers every host. A name covers itself and its subdomains, with or without
 * a leading dot. An address covers itself, or its network if `/bits` follows. There are no ports,
 * brackets or other wildcards. Items are separated by commas or blanks (as in curl before 8.9).
 */
function isExcepted(host: string, list: string): boolean {
  if (list === "*") return true;
  const items = list.split(/[,\s]+/).filter((item) => item !== "");
  if (isIP(host) !== 0) return items.some((item) => isInNetwork(host, item));
  return items.some((item) => {
    const name = item.toLowerCase().replace(/\.$/, "").replace(/^\./, "");
    return name !== "" && (host === name || host.endsWith(`.${name}`));
  });
}

function isInNetwork(address: string, item: string): boolean {
  const [, network = "", bits] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(item) ?? [];
  const family = isIP(network);
  const width = family === 4 ? 32 : 128;
  const prefix = Number(bits ?? 0) || width; // curl treats "/0" as a single address
  if (family === 0 || family !== isIP(address) || prefix > width) return false;
  const type = family === 4 ? "ipv4" : "ipv6";
  const range = new BlockList();
  range.addSubnet(network, prefix, type);
  return range.check(address, type);
}

function readProxy(name: string, value: string): HttpProxy {
  const text = value.trim();
  const refused = (why: string): OracleError =>
    invalidOption(
      `the environment variable ${name} ${why}; use the form http://proxy.example:3128, with USER:PASSWORD@ before the host if it needs a login`,
    );
  const [, scheme = "http"] = /^([a-z][a-z0-9+.-]*):\/\//i.exec(text) ?? [];
  if (scheme.toLowerCase() !== "http") {
    throw refused(`has a ${scheme}:// proxy, but only http:// proxies are supported`);
  }
  const full = text.includes("://") ? text : `http://${text}`;
  // Check first, because an error from `new URL` would include the value and its password.
  if (!URL.canParse(full)) throw refused("is not a valid URL");
  const { hostname, port, username, password, pathname, search, hash } = new URL(full);
  if (`${pathname}${search}${hash}`.includes("@")) {
    throw refused(
      "has a / ? or # in the user or password, which must be written as %2F, %3F or %23",
    );
  }
  const credentials = `${percentDecoded(username)}:${percentDecoded(password)}`;
  return {
    host: bareHost(hostname),
    port: port === "" ? DEFAULT_PORT : Number(port),
    authorization:
      credentials === ":" ? undefined : `Basic ${Buffer.from(credentials).toString("base64")}`,
  };
}
