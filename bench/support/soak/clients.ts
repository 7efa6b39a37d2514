/**
 * Short-lived callers: each creates a client, makes one call and closes the client. Some cancel
 * their call while it is in flight. Runs as a child process of the benchmark, which sets the
 * duration.
 *
 *     node --import tsx bench/support/soak/clients.ts ADDRESS...
 */
import { setTimeout as delay } from "node:timers/promises";
import { type CallOptions, OracleClient, OracleError } from "tsoracle/client";
import { GrpcTransport } from "../../../src/client/connection/grpc-transport.ts";
import { readLostRequest } from "../../../src/client/sequences/lost-request.ts";

/** The call that a caller makes. */
type Ask = (client: OracleClient, options: CallOptions, caller: string) => Promise<unknown>;
/** How a call ends. */
type End = (client: OracleClient, ask: (options: CallOptions) => Promise<unknown>) => Promise<void>;

/** The number of callers per server. */
const CALLERS = 40;
const PAUSE_MS = 400;
/** Callers cancel within this time. Some calls complete first. */
const SOON_MS = 4;
/** The deadline for calls that must not fail, even on a busy machine. */
const PATIENCE_MS = 600_000;
/** The servers keep claims indefinitely, so the same claims are reused. */
const CLAIMS = 100;

const getSeq: Ask = (client, options) => client.getSeq("orders", 1, options);
const ASKS: readonly Ask[] = [
  (client, options) => client.getTs(options),
  getSeq,
  (client, options) => client.getSeq("orders", 1, { ...options, claim: `order-${below(CLAIMS)}` }),
  // Leases that are not released expire before the next measurement.
  (client, options, caller) =>
    client.withLease(caller, { ...options, ifHeld: "take-over", ttlMs: 5_000 }, () =>
      delay(below(SOON_MS)),
    ),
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
    asked.catch(() => undefined); // awaited below
    await delay(below(SOON_MS));
    await client.close();
    await asked;
  },
];

process.on("message", async ({ seconds }: { readonly seconds?: number }) => {
  if (seconds === undefined) return; // a message to the probe
  const endsAt = performance.now() + seconds * 1_000;
  const callers: Promise<void>[] = [];
  for (const address of process.argv.slice(2)) {
    for (let number = 0; number < CALLERS; number++) {
      callers.push(comeAndGo(address, `caller-${number}`, endsAt));
    }
  }
  await Promise.all(callers);
  process.send?.("they are gone");
});
process.channel?.ref(); // keeps the process alive, because the probe unrefs the channel
process.send?.("ready");

async function comeAndGo(address: string, caller: string, endsAt: number): Promise<void> {
  while (performance.now() < endsAt) {
    const ask = oneOf(ASKS);
    const end = oneOf(ENDS);
    await using client = OracleClient.connect(address, { deadlineMs: PATIENCE_MS });
    // Open the session first. If opening it were cancelled, it would remain for two hours.
    if (ask === getSeq) await ask(client, {}, caller);
    await end(client, (options) => ask(client, options, caller)).catch((error) => {
      // A lease can be lost on a busy machine.
      if (end === answered && error.code !== "TSO_LEASE_LOST") throw error;
      return endSession(address, error);
    });
    await delay(PAUSE_MS);
  }
}

/** Closes the session, because the server would keep a lost request's response for two hours. */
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

/** Returns a random integer from 0 to `end` - 1. */
function below(end: number): number {
  return Math.floor(Math.random() * end);
}
