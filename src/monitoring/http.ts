/**
 * An HTTP port for readers that may be slow, wrong or many: connections, time and memory are
 * bounded, whatever they do.
 */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { setImmediate } from "node:timers/promises";
import { messageOf, OracleError } from "../base/errors.ts";
import { descriptorRoom } from "../net/descriptors.ts";
import { bareHost } from "../net/host.ts";

/** A GET or HEAD request. */
export interface HttpRequest {
  /** Without the query. */
  readonly path: string;
  /** What follows the question mark. */
  readonly query: string;
  /** The header `accept`. */
  readonly accept: string;
}

export interface HttpAnswer {
  readonly status: number;
  /** Names in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  /** Not copied: readers of the same text share it. */
  readonly body: Uint8Array;
}

export interface HttpLimits {
  /** Open connections. For one more, that which has gone longest without an answer is closed. */
  readonly connectionsMax: number;
  /** Time for a request to arrive, ms, also on a new connection that sends nothing. */
  readonly requestMs: number;
  /** Time for an answer to be made and to be read, ms. */
  readonly answerMs: number;
  /** Time for which a connection may stay open between requests, ms. */
  readonly idleMs: number;
}

/** The server leaves 128 descriptors to everything but its clients, among them the disk. */
const CONNECTIONS_MAX = { usually: 1_024, whereDescriptorsAreScarce: 64 } as const;
/** With as many, no number of clients can take those that this port needs. */
const DESCRIPTORS_ENOUGH = 110_000;
const LIMITS: Omit<HttpLimits, "connectionsMax"> = {
  requestMs: 10_000,
  answerMs: 30_000,
  idleMs: 90_000, // above the interval of most scrapers, which keep their connection
};
const HEAD_BYTES_MAX = 8_192;
/** Requests on one connection that wait for their answers. */
const PIPELINED_MAX = 8;

export class HttpPort {
  /** HOST:PORT, with the port that the system chose. */
  readonly address: string;
  readonly #server: Server;
  readonly #limits: HttpLimits;
  readonly #answer: (request: HttpRequest) => HttpAnswer | Promise<HttpAnswer>;
  /** Requests that wait for an answer. The connection that was answered last comes last. */
  readonly #connections = new Map<Socket, number>();

  private constructor(
    host: string,
    server: Server,
    limits: HttpLimits,
    answer: (request: HttpRequest) => HttpAnswer | Promise<HttpAnswer>,
  ) {
    this.address = `${host}:${(server.address() as AddressInfo).port}`;
    this.#server = server;
    this.#limits = limits;
    this.#answer = answer;
    server.on("connection", (socket: Socket) => this.#onConnection(socket));
    server.on("request", (request, response) => this.#onRequest(request, response));
  }

  /**
   * @param address HOST:PORT; port 0 lets the system choose
   * @throws OracleError TSO_INVALID_OPTION if it cannot listen there; `cause` is the system's error
   */
  static async listen(
    address: string,
    answer: (request: HttpRequest) => HttpAnswer | Promise<HttpAnswer>,
    limits: Partial<HttpLimits> = {},
  ): Promise<HttpPort> {
    const [, host = "", port = ""] = /^(\S+):(\d{1,5})$/.exec(address) ?? [];
    if (host === "")
      throw new OracleError("TSO_INVALID_OPTION", `listen "${address}" is not HOST:PORT`);
    const all = { connectionsMax: connectionsMax(), ...LIMITS, ...limits };
    const server = createServer({
      maxHeaderSize: HEAD_BYTES_MAX,
      headersTimeout: all.requestMs,
      requestTimeout: all.requestMs,
      connectionsCheckingInterval: Math.min(1_000, all.requestMs),
      keepAliveTimeout: all.idleMs,
    });
    try {
      await new Promise<void>((resolve, reject) => {
        server.once("error", reject);
        server.listen({ host: bareHost(host), port: Number(port) }, resolve);
      });
    } catch (error) {
      throw new OracleError(
        "TSO_INVALID_OPTION",
        `cannot listen on ${address}: ${messageOf(error)}`,
        { cause: error },
      );
    }
    server.removeAllListeners("error");
    server.on("error", () => undefined); // one connection could not be accepted; later ones can
    return new HttpPort(host, server, all, answer);
  }

  /** Closes all connections at once, also those whose answers are not read yet. */
  close(): void {
    this.#server.close();
    for (const socket of this.#connections.keys()) socket.destroy();
  }

  #onConnection(socket: Socket): void {
    const [oldest] = this.#connections.keys();
    if (oldest !== undefined && this.#connections.size >= this.#limits.connectionsMax) {
      this.#connections.delete(oldest);
      oldest.destroy();
    }
    this.#connections.set(socket, 0);
    socket.on("close", () => this.#connections.delete(socket));
  }

  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    const waiting = this.#connections.get(socket);
    if (waiting === undefined || waiting >= PIPELINED_MAX) {
      socket.destroy();
      return;
    }
    this.#connections.set(socket, waiting + 1);
    response.on("error", () => undefined); // the reader has left
    const late = setTimeout(() => socket.destroy(), this.#limits.answerMs).unref();
    response.on("close", () => {
      clearTimeout(late);
      const before = this.#connections.get(socket);
      if (before === undefined) return;
      this.#connections.delete(socket);
      this.#connections.set(socket, before - 1);
    });
    void this.#respond(request, response);
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { status, headers, body } = await this.#answerTo(request);
    response.writeHead(status, {
      "cache-control": "no-store",
      "x-content-type-options": "nosniff",
      ...headers,
      "content-length": body.length,
    });
    response.end(body);
  }

  async #answerTo({ method, url = "", headers }: IncomingMessage): Promise<HttpAnswer> {
    if (method !== "GET" && method !== "HEAD") {
      const refusal = textAnswer(405, `${method} is not possible here, only GET and HEAD`);
      // without `close`, Node would read the body of the request to its end
      return {
        ...refusal,
        headers: { ...refusal.headers, allow: "GET, HEAD", connection: "close" },
      };
    }
    const [, path = "", query = ""] = /^(?:https?:\/\/[^/?]*)?([^?]*)\??(.*)$/s.exec(url) ?? [];
    try {
      return await this.#answer({ path, query, accept: headers.accept ?? "" });
    } catch (error) {
      return textAnswer(500, messageOf(error));
    }
  }
}

export function textAnswer(status: number, text: string): HttpAnswer {
  return {
    status,
    headers: { "content-type": "text/plain; charset=utf-8" },
    body: Buffer.from(`${text}\n`),
  };
}

function connectionsMax(): number {
  const limit = descriptorRoom()?.limit ?? DESCRIPTORS_ENOUGH;
  return limit >= DESCRIPTORS_ENOUGH
    ? CONNECTIONS_MAX.usually
    : CONNECTIONS_MAX.whereDescriptorsAreScarce;
}

/** In a second. With more requests, the latest answer is given again. */
const MADE_MAX = 10;
/** Time to make an answer. The port closes connections that have none after 30 s. */
const MAKING_MS = 20_000;
const LATE = `not ready within ${MAKING_MS / 1_000} s: a metric of the registry may hang`;

/**
 * An answer that takes a while to make. All requests that arrive until it is made share it, and a
 * flood of requests makes few: it must not slow down the server that it asks about.
 */
export class SharedAnswer {
  readonly #make: () => HttpAnswer | Promise<HttpAnswer>;
  #making: Promise<HttpAnswer> | undefined;
  #latest: HttpAnswer | undefined;
  /** Begin of the present second, and how many answers were made in it. */
  #secondMs = Number.NEGATIVE_INFINITY;
  #made = 0;

  constructor(make: () => HttpAnswer | Promise<HttpAnswer>) {
    this.#make = make;
  }

  /** At most a second old. */
  get(): HttpAnswer | Promise<HttpAnswer> {
    if (this.#making !== undefined) return this.#making;
    const now = performance.now();
    if (now - this.#secondMs >= 1_000) {
      this.#secondMs = now;
      this.#made = 0;
      this.#latest = undefined;
    }
    if (this.#made >= MADE_MAX && this.#latest !== undefined) return this.#latest;
    this.#made += 1;
    this.#making = this.#next().finally(() => {
      this.#making = undefined;
    });
    return this.#making;
  }

  async #next(): Promise<HttpAnswer> {
    await setImmediate(); // after all requests of this turn of the event loop
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<HttpAnswer>((resolve) => {
      timer = setTimeout(() => resolve(textAnswer(503, LATE)), MAKING_MS).unref();
    });
    try {
      this.#latest = await Promise.race([this.#make(), late]);
      return this.#latest;
    } finally {
      clearTimeout(timer);
    }
  }
}
