import { X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";
import type { Server } from "@grpc/grpc-js";
import { invalidOption, messageOf } from "../base/errors.ts";
import { integerOption } from "../base/options.ts";
import { VERSION } from "../base/version.ts";
import type { Method } from "../grpc/core/service.ts";
import { Listener } from "../grpc/listener.ts";
import { descriptorRoom } from "../net/descriptors.ts";
import { bareHost, hostPort } from "../net/host.ts";
import { LIMIT_RANGES } from "../oracle/rules/limits.ts";
import { realTimers, timersOf } from "../timers.ts";
import { warnOfUnknownOptions } from "../unknown-options.ts";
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

export interface ListenOptions {
  /**
   * HOST:PORT; port 0 lets the system choose. Without it the server does not listen: `attach` its
   * services to a gRPC server of your own.
   */
  readonly listen?: string | undefined;
  /** Certificate and key in PEM. Without them connections are not encrypted. */
  readonly tls?: TlsOptions | undefined;
  /**
   * Whether the port describes its methods to clients such as grpcurl. The descriptions are those
   * of the public .proto files.
   * @defaultValue true
   */
  readonly reflection?: boolean | undefined;
}

export interface TlsOptions {
  readonly cert: Buffer;
  readonly key: Buffer;
  /** If set, clients must present a certificate that this authority signed. */
  readonly clientCa?: Buffer | undefined;
}

export interface CloseOptions {
  /**
   * How long calls in flight may take to end, ms, up to 86400000; 0 ends them at once.
   * @defaultValue 10000
   */
  readonly graceMs?: number | undefined;
}

/**
 * Maximum size of a request, in bytes: a full batch of the longest keys, under the highest limits
 * that there can be. Those on record may be raised while a connection is open.
 */
const REQUEST_BYTES_MAX =
  LIMIT_RANGES.maxBatchKeys.through * (LIMIT_RANGES.maxKeyBytes.through + 32);

const CONNECTIONS_MAX = 100_000;
/** File descriptors reserved for the disk and for everything else that the process opens. */
const DESCRIPTORS_RESERVED = 128;

/**
 * Serves an oracle over gRPC: `tsoracle.v1` and `tsoracle.node.v1`. Its own port also has
 * `grpc.health.v1` and server reflection.
 *
 * The caller owns the driver, and closes it after the server.
 */
export class OracleServer {
  /**
   * The address that it listens on, HOST:PORT, with the port that the system chose; `undefined`
   * where it does not listen.
   */
  readonly address: string | undefined;
  /**
   * Settles when serving has ended: resolves after `close()`, rejects with the reason if the server
   * stopped by itself.
   */
  readonly done: Promise<void>;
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
    this.#listener = own?.listener;
    this.#health = own?.health;
    this.#reflection = own?.reflection;
    void own?.health.follow(serving.states());
    this.address = own?.address;
    this.#startedAtMs = startedAtMs;
    if (options.heartbeatMs > 0)
      this.#heartbeat = setInterval(() => this.#logHeartbeat(options), options.heartbeatMs).unref();
    this.done = serving.run().finally(() => clearInterval(this.#heartbeat));
    // a host that does not await `done` must not end with an unhandled rejection
    this.done.catch(() => undefined);
  }

  /**
   * Follows the driver's leadership and, with `listen`, answers calls. Resolves once it listens;
   * `states()` reports when it serves.
   * @throws OracleError TSO_INVALID_OPTION: an option is out of its range, the address is not
   * available, or the certificate or key is unusable.
   */
  static async start(options: OracleServerOptions & ListenOptions): Promise<OracleServer> {
    warnOfUnknownOptions("OracleServer.start", options, {
      ...SERVER_OPTIONS,
      listen: true,
      tls: true,
      reflection: true,
    });
    const resolved = resolveServerOptions(options);
    const serving = new Serving(
      resolved,
      options.clock === undefined ? realTimers : timersOf(resolved.clock),
    );
    const startedAtMs = Date.now();
    if (options.listen === undefined)
      return new OracleServer(serving, resolved, startedAtMs, undefined);
    const [, host = "", port = ""] = /^(\S+):(\d{1,5})$/.exec(options.listen) ?? [];
    if (host === "") throw invalidOption(`listen "${options.listen}" is not HOST:PORT`);
    const health = new HealthStates(() => nodeHealth(serving), realTimers);
    const reflection = (options.reflection ?? true) ? new Reflection() : undefined;
    const listener = await listen({
      host: bareHost(host),
      port: Number(port),
      tls: options.tls,
      options: resolved,
      measures: serving.measures,
      methods: [
        ...tsoMethods(serving),
        ...nodeMethods(serving, { version: VERSION, startedAtMs }),
        ...metered([...healthMethods(health), ...(reflection?.methods ?? [])], serving.measures),
      ],
    });
    return new OracleServer(serving, resolved, startedAtMs, {
      listener,
      health,
      reflection,
      address: `${host}:${listener.port}`,
    });
  }

  /**
   * Uses another certificate for new connections; open connections are not affected. For a server
   * that listens with TLS.
   * @throws OracleError TSO_INVALID_OPTION where the certificate or key is unusable, or `clientCa`
   * is given here but was not at the start, or the other way round. The previous files stay in use.
   */
  renewTls(tls: TlsOptions): void {
    if (this.#listener?.isSecure !== true)
      throw invalidOption(
        "this server does not listen with TLS, so its certificate cannot be renewed",
      );
    // Without `ca`, Node would accept any certificate that a public authority has signed.
    if (this.#listener.needsClientCert !== (tls.clientCa !== undefined))
      throw invalidOption(
        this.#listener.needsClientCert
          ? "clientCa is missing: this server was started with one, and needs it for each renewal"
          : "clientCa: this server was started without one, and cannot ask for certificates now",
      );
    checkTls(tls);
    this.#listener.renew(tls);
  }

  /**
   * Adds `tsoracle.v1` and `tsoracle.node.v1` to the host's own gRPC server. The host closes that
   * server; `close()` ends only the work of this one. Health checks and reflection speak for all
   * services of a port, so they are the host's.
   */
  attach(server: Server): void {
    mountOnGrpcJs(server, tsoMethods(this.#serving));
    mountOnGrpcJs(
      server,
      nodeMethods(this.#serving, { version: VERSION, startedAtMs: this.#startedAtMs }),
    );
  }

  /**
   * Whether this node serves: the current state first, then changes. A slow reader misses states,
   * never the newest one. Ends when serving ends.
   */
  states(options: { readonly signal?: AbortSignal | undefined } = {}): AsyncIterable<ServingState> {
    warnOfUnknownOptions("OracleServer.states", options, { signal: true });
    return this.#serving.states(options.signal);
  }

  get state(): ServingState {
    return this.#serving.state;
  }

  /** What this server has counted and measured. Cheap, and reads no disk. */
  readings(): ServerReadings {
    return readingsOf({
      serving: this.#serving,
      listener: this.#listener,
      version: VERSION,
      startedAtMs: this.#startedAtMs,
    });
  }

  /**
   * Accepts no more calls, gives those in flight `graceMs` to end, then stops. Safe to call twice.
   * @throws OracleError TSO_INVALID_OPTION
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
  readonly health: HealthStates;
  readonly reflection: Reflection | undefined;
}

interface ListenParts {
  readonly host: string;
  readonly port: number;
  readonly tls: TlsOptions | undefined;
  readonly options: ServingOptions;
  readonly methods: readonly Method[];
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
      onCallRefused: measures.countRefused,
      onRefused: (count) => {
        if (count === 1 || count % 1_000 === 0)
          logger.warn(
            { event: "connection-refused", connectionsMax, count },
            "a connection was refused: the limit of open connections is reached",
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
  const { cert, key, clientCa } = tls;
  try {
    // `createSecureContext` ignores an authority that it cannot parse, and every client would be
    // refused
    if (clientCa !== undefined) new X509Certificate(clientCa);
    createSecureContext({ cert, key, ca: clientCa });
  } catch (error) {
    throw invalidOption(`the TLS certificate or key cannot be used: ${messageOf(error)}`, {
      cause: error,
    });
  }
}
