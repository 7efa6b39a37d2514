/**
 * Callers that come and go: each makes a client of its own, asks once, and closes it. Some give up
 * while their call is under way. Runs as a child process of the benchmark, which says for how long.
 *
 *     node --import tsx bench/support/soak/clients.ts ADDRESS...
 */
import { setTimeout as delay } from "node:timers/promises";
import { type CallOptions, OracleClient, OracleError } from "tsoracle/client";
import { GrpcTransport } from "../../../src/client/connection/grpc-transport.ts";
import { readLostRequest } from "../../../src/client/sequences/lost-request.ts";

/** What a caller wants. */
type Ask = (client: OracleClient, options: CallOptions, caller: string) => Promise<unknown>;
/** How a call ends. */
type End = (client: OracleClient, ask: (options: CallOptions) => Promise<unknown>) => Promise<void>;

/** For each server. */
const CALLERS = 40;
const PAUSE_MS = 400;
/** Callers give up within this time: some are answered before. */
const SOON_MS = 4;
/** For calls that must not fail, on a machine that is busy. */
const PATIENCE_MS = 600_000;
/** Servers keep claims for ever, so the same ones are used again. */
const CLAIMS = 100;

const getSeq: Ask = (client, options) => client.getSeq("orders", 1, options);
const ASKS: readonly Ask[] = [
  (client, options) => client.getTs(options),
  getSeq,
  (client, options) => client.getSeq("orders", 1, { ...options, claim: `order-${below(CLAIMS)}` }),
  // those that are not released end before the next measurement
  (client, options, caller) =>
    client.withLease(caller, { ...options, ttlMs: 5_000 }, () => delay(below(SOON_MS))),
];

const answered: End = async (_client, ask) => {
  await ask({});
};
const ENDS: readonly End[] = [
  ...[answered, answered, answered],
  async (_client, ask) => {
    await ask({ signal: AbortSignal.timeout(below(SOON_MS)) });
  },
  async (_client, ask) => {
    await ask({ deadlineMs: 1 + below(SOON_MS) });
  },
  async (client, ask) => {
    const asked = ask({});
    asked.catch(() => undefined); // is waited for below
    await delay(below(SOON_MS));
    await client.close();
    await asked;
  },
];

process.on("message", async ({ seconds }: { readonly seconds?: number }) => {
  if (seconds === undefined) return; // a message to the probe
  const endsAt = performance.now() + seconds * 1_000;
  const callers: Promise<void>[] = [];
  for (const address of process.argv.slice(2))
    for (let number = 0; number < CALLERS; number++)
      callers.push(comeAndGo(address, `caller-${number}`, endsAt));
  await Promise.all(callers);
  process.send?.("they are gone");
});
process.channel?.ref(); // waits for messages; the probe alone would let the process end
process.send?.("ready");

async function comeAndGo(address: string, caller: string, endsAt: number): Promise<void> {
  while (performance.now() < endsAt) {
    const [ask, end] = [oneOf(ASKS), oneOf(ENDS)];
    await using client = OracleClient.connect(address, { deadlineMs: PATIENCE_MS });
    // A session whose opening was cancelled would stay for two hours: it is opened before.
    if (ask === getSeq) await ask(client, {}, caller);
    await end(client, (options) => ask(client, options, caller)).catch((error) => {
      if (end === answered && error.code !== "TSO_LEASE_LOST") throw error; // on a busy machine
      return endSession(address, error);
    });
    await delay(PAUSE_MS);
  }
}

/** Servers keep the answer to a lost request for two hours, and this caller never asks for it. */
async function endSession(address: string, error: unknown): Promise<void> {
  const claim = error instanceof OracleError ? error.claim : undefined;
  const session = readLostRequest(claim)?.session;
  if (session === undefined) return;
  const times = { connectTimeoutMs: PATIENCE_MS, keepaliveMs: PATIENCE_MS };
  const transport = new GrpcTransport({ tls: undefined, configured: [address], ...times });
  await new Promise((resolve) => {
    transport.send(address, "closeSession", { id: BigInt(session) }, resolve);
  });
  transport.close();
}

function oneOf<T>(list: readonly T[]): T {
  return list[below(list.length)] as T;
}

/** From 0 to `end` - 1. */
function below(end: number): number {
  return Math.floor(Math.random() * end);
}
