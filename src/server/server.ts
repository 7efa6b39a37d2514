import type { Server } from "@grpc/grpc-js";
import { invalidOption, messageOf } from "../base/errors.ts";
import { integerOption } from "../base/options.ts";
import { VERSION } from "../base/version.ts";
import { Listener } from "../grpc/listener.ts";
import { loadTls } from "../net/certificates.ts";
import { descriptorRoom } from "../net/descriptors.ts";
import { bareHost, hostPort } from "../net/host.ts";
import { isLoopbackHost } from "../net/loopback.ts";
import { SERVER_USE, setOfListener } from "../net/tls-listener.ts";
import { LIMIT_RANGES } from "../oracle/rules/limits.ts";
import { createClockTimers, realTimers, type ServerTimers } from "../timers.ts";
import { warnOfUnknownOptions } from "../unknown-options.ts";
import { openToAll, type RuledMethod } from "./access/method-rules.ts";
import { type AccessFile, AccessRules } from "./access/rules.ts";
import type { ServingState } from "./leader/gate.ts";
import { Serving } from "./requests/serving.ts";
import { mountOnGrpcJs } from "./rpc/grpc-js.ts";
import { HealthStates } from "./rpc/health.ts";
import { healthMethods } from "./rpc/health-service.ts";
import { nodeMethods } from "./rpc/node-service.ts";
import { nodeHealth } from "./rpc/readiness.ts";
import { readingsOf, type ServerReadings } from "./rpc/readings.ts";
import { Reflection } from "./rpc/reflection-service.ts";
import { tsoMethods } from "./rpc/tso-service.ts";
import { type Measures, metered } from "./shared/measures.ts";
import {
  type OracleServerOptions,
  resolveServerOptions,
  SERVER_OPTIONS,
  type ServingOptions,
} from "./shared/options.ts";

/** The options of `OracleServer.start` that configure its gRPC port. */
export interface ListenOptions {
  /**
   * The address to listen on, as HOST:PORT. With port 0, the system chooses a port. If it is
   * omitted, the server does not listen, and you can `attach` its services to your own gRPC server.
   */
  readonly listen?: string | undefined;
  /** Enables TLS. By default, connections are not encrypted. */
  readonly tls?: TlsOptions | undefined;
  /**
   * Whether to enable gRPC server reflection, for clients such as grpcurl. It exposes only the
   * contents of the public .proto files.
   * @defaultValue true
   */
  readonly reflection?: boolean | undefined;
}

/** The server's TLS credentials, in PEM format. */
export interface TlsOptions {
  /** The server's certificate. */
  readonly cert: Buffer;
  /** The private key for `cert`. */
  readonly key: Buffer;
  /** If set, clients must present a certificate signed by this CA. */
  readonly clientCa?: Buffer | undefined;
}

/** Options for `OracleServer.close`. */
export interface CloseOptions {
  /**
   * How long to wait for calls in flight, in ms (0 to 86400000). With 0, they end immediately.
   * @defaultValue 10000
   */
  readonly graceMs?: number | undefined;
}

/**
 * Maximum size of a request, in bytes. It fits a full batch of the longest keys under the highest
 * possible limits, because the stored limits may be raised while a connection is open.
 */
const REQUEST_BYTES_MAX =
  LIMIT_RANGES.maxBatchKeys.through * (LIMIT_RANGES.maxKeyBytes.through + 32);

const CONNECTIONS_MAX = 100_000;
/** File descriptors reserved for the disk and for everything else that the process opens. */
const DESCRIPTORS_RESERVED = 128;

/**
 * Serves an oracle over gRPC, with the services of `tsoracle.v1` and `tsoracle.node.v1`. The port
 * opened by `listen` also provides `grpc.health.v1` and server reflection.
 *
 * The caller owns the driver and must close it after closing the server.
 */
export class OracleServer {
  /**
   * The address that the server listens on, as HOST:PORT with the actual port, or `undefined` if it
   * does not listen.
   */
  readonly address: string | undefined;
  /**
   * Settles when the server has stopped. It resolves after `close()`, and rejects with the cause if
   * the server stopped because of a failure.
   */
  readonly done: Promise<void>;
  /** The methods on the gRPC port. @internal */
  readonly methods: readonly RuledMethod[];
  readonly #serving: Serving;
  readonly #listener: Listener | undefined;
  readonly #health: HealthStates | undefined;
  readonly #reflection: Reflection | undefined;
  readonly #startedAtMs: number;
  readonly #heartbeat: NodeJS.Timeout | undefined;
  #closing: Promise<void> | undefined;

  private constructor(
    serving: Serving,
    options: ServingOptions,
    startedAtMs: number,
    own: OwnPort | undefined,
  ) {
    this.#serving = serving;
    this.methods = own?.methods ?? [];
    this.#listener = own?.listener;
    this.#health = own?.health;
    this.#reflection = own?.reflection;
    void own?.health.follow(serving.states());
    this.address = own?.address;
    this.#startedAtMs = startedAtMs;
    if (options.heartbeatMs > 0)
      this.#heartbeat = setInterval(() => this.#logHeartbeat(options), options.heartbeatMs).unref();
    this.done = serving.run().finally(() => clearInterval(this.#heartbeat));
    // Avoid an unhandled rejection if the application does not await `done`.
    this.done.catch(() => undefined);
  }

  /**
   * Starts a server that follows the driver's leadership and, with `listen`, accepts calls. The
   * promise resolves once the port is open, which may be before the server is serving; use
   * `states()` to wait for that.
   * @throws OracleError TSO_INVALID_OPTION if an option is out of range, the address is
   * unavailable, or the certificate or key is invalid.
   */
  static start(options: OracleServerOptions & ListenOptions): Promise<OracleServer> {
    return OracleServer.inWorld(options, undefined);
  }

  /** @internal */
  static async inWorld(
    options: OracleServerOptions & ListenOptions,
    timers: ServerTimers | undefined,
  ): Promise<OracleServer> {
    warnOfUnknownOptions("OracleServer.start", options, {
      ...SERVER_OPTIONS,
      listen: true,
      tls: true,
      reflection: true,
    });
    const resolved = resolveServerOptions(options);
    const serving = new Serving(
      resolved,
      timers ?? (options.clock === undefined ? realTimers : createClockTimers(resolved.clock)),
    );
    const startedAtMs = Date.now();
    if (options.listen === undefined)
      return new OracleServer(serving, resolved, startedAtMs, undefined);
    const [, host = "", port = ""] = /^(\S+):(\d{1,5})$/.exec(options.listen) ?? [];
    if (host === "") throw invalidOption(`listen "${options.listen}" is not HOST:PORT`);
    const health = new HealthStates(() => nodeHealth(serving), realTimers);
    const reflection = (options.reflection ?? true) ? new Reflection() : undefined;
    const methods = [
      ...tsoMethods(serving),
      ...nodeMethods(serving, { version: VERSION, startedAtMs }),
      ...openToAll(
        metered([...healthMethods(health), ...(reflection?.methods ?? [])], serving.measures),
      ),
    ];
    const listener = await listen({
      host: bareHost(host),
      port: Number(port),
      tls: options.tls,
      options: resolved,
      measures: serving.measures,
      methods,
    });
    if (options.tls !== undefined) serving.access.setOwnCertificate(options.tls.cert);
    const isOpen = resolved.access === undefined && options.tls?.clientCa === undefined;
    if (isOpen && !isLoopbackHost(bareHost(host)))
      resolved.logger.warn(
        { event: "no-authentication", address: `${host}:${listener.port}` },
        "anyone who can reach this address can take numbers, release leases and copy the state; restrict it with --access or --tls-client-ca",
      );
    return new OracleServer(serving, resolved, startedAtMs, {
      listener,
      methods,
      health,
      reflection,
      address: `${host}:${listener.port}`,
    });
  }

  /**
   * Replaces the certificate for new connections. Open connections are not affected. The server
   * must have been started with `tls`.
   * @throws OracleError TSO_INVALID_OPTION if no client could use the certificate, for example
   * because it has expired or is not valid yet, or if the call would add or remove `clientCa`. The
   * previous certificate then stays in use.
   */
  renewTls(tls: TlsOptions): void {
    if (this.#listener?.isSecure !== true)
      throw invalidOption(
        "this server does not listen with TLS, so its certificate cannot be renewed",
      );
    // Without `ca`, Node would accept any certificate signed by a public CA.
    if (this.#listener.needsClientCert !== (tls.clientCa !== undefined))
      throw invalidOption(
        this.#listener.needsClientCert
          ? "clientCa is missing: this server was started with one, and needs it for each renewal"
          : "clientCa cannot be added: this server was started without one; restart it to require client certificates",
      );
    checkTls(tls);
    this.#listener.renew(tls);
    this.#serving.access.setOwnCertificate(tls.cert);
  }

  /**
   * Replaces the access rules. They apply to every later call, including calls on open connections.
   * @throws OracleError TSO_INVALID_OPTION if the rules are invalid. The previous ones then stay in
   * force.
   */
  setAccess(rules: AccessFile | AccessRules): void {
    this.#serving.access.setRules(AccessRules.from(rules));
  }

  /** The access rules in force, or `undefined` if every caller may do everything. */
  get access(): AccessRules | undefined {
    return this.#serving.access.rules;
  }

  /**
   * Adds the services of `tsoracle.v1` and `tsoracle.node.v1` to your own grpc-js server. You
   * remain responsible for shutting that server down, because `close()` stops only the oracle.
   * Health checks and reflection are not added, because they describe all services on a port.
   * The access rules apply to these services too, after your interceptors.
   */
  attach(server: Server): void {
    mountOnGrpcJs(server, tsoMethods(this.#serving));
    mountOnGrpcJs(
      server,
      nodeMethods(this.#serving, { version: VERSION, startedAtMs: this.#startedAtMs }),
    );
  }

  /**
   * Yields the current serving state and then each change, until the server stops. A slow reader
   * may skip states but always receives the latest.
   */
  states(options: { readonly signal?: AbortSignal | undefined } = {}): AsyncIterable<ServingState> {
    warnOfUnknownOptions("OracleServer.states", options, { signal: true });
    return this.#serving.states(options.signal);
  }

  /** @internal */
  get serving(): Serving {
    return this.#serving;
  }

  /** The current serving state. */
  get state(): ServingState {
    return this.#serving.state;
  }

  /** Returns the server's state and metrics. The call is cheap and does not read the disk. */
  readings(): ServerReadings {
    return readingsOf({
      serving: this.#serving,
      listener: this.#listener,
      version: VERSION,
      startedAtMs: this.#startedAtMs,
    });
  }

  /**
   * Stops accepting calls, waits up to `graceMs` for calls in flight, and stops the server. It is
   * safe to call this method more than once.
   * @throws OracleError TSO_INVALID_OPTION if `graceMs` is out of range.
   */
  close(options: CloseOptions = {}): Promise<void> {
    warnOfUnknownOptions("OracleServer.close", options, { graceMs: true });
    const graceMs = integerOption("graceMs", options.graceMs ?? 10_000, {
      from: 0,
      through: 86_400_000,
    });
    this.#closing ??= (async () => {
      this.#health?.close();
      this.#reflection?.close();
      await this.#listener?.close(graceMs);
      this.#serving.stop();
      await this.done.catch(() => undefined);
    })();
    return this.#closing;
  }

  /** Closes the server at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #logHeartbeat({ logger }: ServingOptions): void {
    const { counters, state, lastFault, lastTransitionAgeMs } = this.#serving;
    const epoch = state.type === "serving" ? state.epoch : undefined;
    logger.info(
      {
        event: "heartbeat",
        uptimeSeconds: Math.round((Date.now() - this.#startedAtMs) / 1000),
        serving: state.type === "serving",
        epoch,
        ...counters,
        lastTransitionAgeSeconds: Math.round(lastTransitionAgeMs / 1000),
        lastFault,
      },
      "heartbeat",
    );
  }
}

interface OwnPort {
  readonly listener: Listener;
  readonly address: string;
  readonly methods: readonly RuledMethod[];
  readonly health: HealthStates;
  readonly reflection: Reflection | undefined;
}

interface ListenParts {
  readonly host: string;
  readonly port: number;
  readonly tls: TlsOptions | undefined;
  readonly options: ServingOptions;
  readonly methods: readonly RuledMethod[];
  readonly measures: Measures;
}

async function listen({
  host,
  port,
  tls,
  options,
  methods,
  measures,
}: ListenParts): Promise<Listener> {
  const { logger } = options;
  if (tls !== undefined) checkTls(tls);
  const room = descriptorRoom();
  const connectionsMax =
    room === undefined
      ? CONNECTIONS_MAX
      : Math.max(1, Math.min(CONNECTIONS_MAX, room.limit - room.open - DESCRIPTORS_RESERVED));
  try {
    return await Listener.listen({
      host,
      port,
      tls,
      methods,
      messageMax: REQUEST_BYTES_MAX,
      connectionsMax,
      logger,
      onCallRefused: measures.countRefused,
      onRefused: (count) => {
        if (count === 1 || count % 1_000 === 0)
          logger.warn(
            { event: "connection-refused", connectionsMax, count },
            "refused a connection because the connection limit was reached",
          );
      },
    });
  } catch (error) {
    throw invalidOption(`cannot listen on ${hostPort({ host, port })}: ${messageOf(error)}`, {
      cause: error,
    });
  }
}

/** @throws OracleError TSO_INVALID_OPTION */
function checkTls(tls: TlsOptions): void {
  warnOfUnknownOptions("tls", tls, { cert: true, key: true, clientCa: true });
  loadTls(setOfListener(tls), SERVER_USE);
}
