/** Checks that a guide's HTTP service ends at SIGTERM, although its callers keep their connections. */
import { once } from "node:events";
import { Agent, type IncomingMessage, request } from "node:http";
import { connect } from "node:net";
import { expect, onTestFinished } from "vitest";
import { until } from "../until.ts";
import { edit } from "./sample-project.ts";
import type { Running } from "./server-process.ts";

export interface SampleService {
  readonly source: string;
  /** Starts a variant of the source, and returns once it has issued an invoice. */
  start(source: string): Promise<Running>;
  /** The URL to which a `PUT` issues an invoice. */
  readonly url: string;
}

/** The time after which the sample cuts the remaining connections. */
const GRACE = /(?<=closeAllConnections\(\), )10_000/;
/** With several callers, a request is practically always in flight when the signal arrives. */
const CALLERS = 4;

export async function expectEndsUnderTraffic({ source, start, url }: SampleService): Promise<void> {
  const service = await start(edit(source, GRACE, "3_600_000"));
  const agent = new Agent({ keepAlive: true });
  onTestFinished(() => agent.destroy());
  const statuses: (number | undefined)[] = [];
  async function callUntilRefused(): Promise<void> {
    for (;;) {
      const sent = request(url, { method: "PUT", agent }).end();
      const [response] = (await once(sent, "response")) as [IncomingMessage];
      await once(response.resume(), "end");
      statuses.push(response.statusCode);
    }
  }
  const callers = Promise.allSettled(Array.from({ length: CALLERS }, callUntilRefused));
  await until("the callers reuse their connections", () => statuses[2 * CALLERS]);
  await expectEnds(service);
  await callers;
  expect(new Set(statuses)).toEqual(new Set([200]));
}

export async function expectEndsDespiteStalledRequest(sample: SampleService): Promise<void> {
  const service = await sample.start(edit(sample.source, GRACE, "100"));
  const { hostname, port } = new URL(sample.url);
  const socket = connect(Number(port), hostname).on("error", () => undefined);
  onTestFinished(() => void socket.destroy());
  await new Promise((resolve) => socket.write("PUT /invoices/", resolve));
  // The service answers this later request only after it has accepted that connection.
  await (await fetch(sample.url, { method: "PUT" })).text();
  await expectEnds(service);
}

async function expectEnds(service: Running): Promise<void> {
  service.signal("SIGTERM");
  await until("the service has ended", () => service.isOver || undefined);
  expect(await service.ended).toMatchObject({ code: 0 });
}
