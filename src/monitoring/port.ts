/** The port for metrics, health and the status page. */

import { Registry } from "prom-client";
import { messageOf } from "../base/errors.ts";
import type { OracleServer } from "../server/server.ts";
import { warnOfUnknownOptions } from "../unknown-options.ts";
import { type Health, liveness, type NodeState, readiness } from "./health.ts";
import { type HttpAnswer, HttpPort, type HttpRequest, SharedAnswer, textAnswer } from "./http.ts";
import { registerMetrics } from "./metrics/prometheus.ts";
import { STATUS_PAGE } from "./page/page.ts";
import { StatusWatch } from "./status-watch.ts";

export interface PortOptions {
  /** HOST:PORT; port 0 lets the system choose. */
  readonly listen: string;
  /**
   * A `Registry` of `prom-client`, served as it is. Add the metrics of servers with
   * `registerMetrics`.
   * @defaultValue a new one, with the metrics of the server
   */
  readonly registry?: ServedRegistry | undefined;
  /** Lines of this process's log that were dropped. @defaultValue none are */
  readonly logLinesDropped?: (() => number) | undefined;
}

export interface ServedRegistry {
  readonly contentType: string;
  metrics(): Promise<string>;
}

export interface MonitoringOptions extends PortOptions {
  readonly server: OracleServer;
}

/**
 * Serves metrics, health and the status page of a server over HTTP, read-only and without TLS.
 * Nothing that it answers waits for the disk or for other nodes. Close it after the server.
 * @throws OracleError TSO_INVALID_OPTION if it cannot listen there
 */
export async function serveMonitoring(
  options: MonitoringOptions,
): Promise<Pick<MonitoringPort, "address" | "close">> {
  warnOfUnknownOptions("serveMonitoring", options, {
    server: true,
    listen: true,
    registry: true,
    logLinesDropped: true,
  });
  const port = await MonitoringPort.listen(options);
  port.watch(options.server);
  return port;
}

const PAGE: HttpAnswer = {
  status: 200,
  headers: STATUS_PAGE.headers,
  body: Buffer.from(STATUS_PAGE.html),
};

/** It answers before there is a server: opening a node's data can take minutes. */
export class MonitoringPort {
  readonly #options: PortOptions;
  readonly #http: HttpPort;
  readonly #ownRegistry = new Registry();
  readonly #status = new SharedAnswer(() => this.#readStatus());
  #server: OracleServer | undefined;
  #statusWatch: StatusWatch | undefined;
  #fault: string | undefined;
  #isStopping = false;
  #unregister: () => void = () => undefined;
  readonly #metrics = new SharedAnswer(() => this.#readMetrics());

  private constructor(options: PortOptions, http: HttpPort) {
    this.#options = options;
    this.#http = http;
  }

  /** @throws OracleError TSO_INVALID_OPTION if it cannot listen there */
  static async listen(options: PortOptions): Promise<MonitoringPort> {
    const http = await HttpPort.listen(options.listen, (request) => port.#answer(request));
    const port = new MonitoringPort(options, http);
    return port;
  }

  /** HOST:PORT, with the port that the system chose. */
  get address(): string {
    return this.#http.address;
  }

  /** Answers for this server from now on. Called once. */
  watch(server: OracleServer): void {
    this.#server = server;
    const stopped = (): void => this.stopping();
    server.done.then(stopped, (error: unknown) => {
      this.#fault = messageOf(error);
    });
    const { registry, logLinesDropped } = this.#options;
    this.#statusWatch = new StatusWatch({ server, logLinesDropped });
    if (registry === undefined)
      this.#unregister = registerMetrics({ server, registry: this.#ownRegistry, logLinesDropped });
  }

  /** The node was told to stop: load balancers should leave it. */
  stopping(): void {
    this.#isStopping = true;
  }

  /** Waits for nothing: answers that are not read yet are cut off. Safe to call twice. */
  close(): void {
    this.#unregister();
    this.#statusWatch?.close();
    this.#http.close();
  }

  #answer({ path, query, accept }: HttpRequest): HttpAnswer | Promise<HttpAnswer> {
    switch (path) {
      case "/health":
        return textAnswer(200, "OK");
      case "/livez":
        return healthAnswer(liveness(this.#state));
      case "/readyz":
        return healthAnswer(
          readiness(this.#state, { mustLead: new URLSearchParams(query).has("leader") }),
        );
      case "/status.json":
        return this.#status.get();
      case "/":
        return accept.includes("text/html") ? PAGE : this.#metrics.get();
      default: // as tsoracle in Rust answers
        return this.#metrics.get();
    }
  }

  get #state(): NodeState {
    return {
      readings: this.#server?.readings(),
      fault: this.#fault,
      isStopping: this.#isStopping,
    };
  }

  #readStatus(): HttpAnswer {
    if (this.#statusWatch === undefined) return textAnswer(503, "this node is opening its data");
    return {
      status: 200,
      headers: { "content-type": "application/json" },
      body: Buffer.from(JSON.stringify(this.#statusWatch.status())),
    };
  }

  async #readMetrics(): Promise<HttpAnswer> {
    const registry = this.#options.registry ?? this.#ownRegistry;
    return {
      status: 200,
      headers: { "content-type": registry.contentType },
      body: Buffer.from(await registry.metrics()),
    };
  }
}

function healthAnswer({ isHealthy, text }: Health): HttpAnswer {
  return textAnswer(isHealthy ? 200 : 503, text);
}
