/** Starts servers with the HTTP API in this process, and sends them requests exactly as given. */
import { type IncomingHttpHeaders, request as requestHttp } from "node:http";
import { request as requestHttps } from "node:https";
import { text } from "node:stream/consumers";
import { expect, onTestFinished } from "vitest";
import { epoch } from "../../src/lib/base/epoch.ts";
import { type MemoryDriver, memoryDriver } from "../../src/oracle/drivers/memory.ts";
import { type ListenOptions, OracleServer } from "../../src/server/server.ts";
import type { OracleServerOptions } from "../../src/server/shared/options.ts";

export type ApiOptions = Partial<Omit<OracleServerOptions, "driver">> & ListenOptions;

export interface Sending {
  readonly headers?: Readonly<Record<string, string | string[]>> | undefined;
  /** An object is sent as JSON. */
  readonly body?: string | object | undefined;
  readonly tls?: { readonly ca: Buffer; readonly cert?: Buffer; readonly key?: Buffer };
}

type AnswerField = "timestamp" | "physicalMs" | "logical" | "count" | "start" | "next" | "id";

export interface Received {
  readonly status: number | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly body: Readonly<Partial<Record<AnswerField, unknown>>>;
}

export interface Api {
  readonly server: OracleServer;
  readonly driver: MemoryDriver;
  /** @param line The method and the path, such as "GET /v1/frontier". */
  send(line: string, sending?: Sending): Promise<Received>;
}

/** Starts a leader or, with `leader`, a follower that reports this address as the leader's. */
export async function startApi(options: ApiOptions = {}, leader?: string): Promise<Api> {
  const driver = memoryDriver({ leads: leader === undefined });
  const server = await OracleServer.start({
    driver,
    listen: "127.0.0.1:0",
    httpListen: "127.0.0.1:0",
    ...options,
  });
  onTestFinished(() => server.close({ graceMs: 0 }));
  const api = { server, driver, send: sendTo.bind(undefined, server.httpAddress ?? "") };
  if (leader === undefined) await expect.poll(() => server.state.type).toBe("serving");
  else await follow(api, leader);
  return api;
}

export async function follow({ driver, server }: Api, endpoint: string): Promise<void> {
  driver.follow({ epoch: epoch(1n), endpoint });
  await expect.poll(() => server.serving.hint.endpoint).toBe(endpoint);
}

export function sendTo(address: string, line: string, sending: Sending = {}): Promise<Received> {
  const { headers, body = "", tls } = sending;
  const [method, path] = line.split(" ");
  const [host, port] = address.split(":");
  const options = { host, port, method, path, headers, agent: false, ...tls };
  return new Promise((resolve, reject) => {
    (tls === undefined ? requestHttp : requestHttps)(options, (response) => {
      const { statusCode: status, headers } = response;
      text(response)
        .then((json) => ({ status, headers, body: JSON.parse(json || "{}") }))
        .then(resolve, reject);
    })
      .on("error", reject)
      .end(typeof body === "string" || Buffer.isBuffer(body) ? body : JSON.stringify(body));
  });
}

/** The parts of a request that carry a claim. */
export function claimed(claim: string | string[], body?: object): Sending {
  return { headers: { "idempotency-key": claim }, body };
}

/** Matches an error response. */
export function problem(status: number, code: string, detail = "", outcome = "not-applied") {
  return {
    status,
    headers: { "content-type": "application/problem+json", "cache-control": "no-store" },
    body: { status, code, outcome, detail: expect.stringContaining(detail) },
  };
}
