/**
 * Steady callers of a server: one takes timestamps, one numbers, one numbers with claims, each a
 * call after the other with a short pause. Runs as a child process of the benchmark. Each message
 * names the server's process, and is answered with the longest calls since the one before; the
 * first begins the calls.
 *
 *     node --import tsx bench/support/claims-caller.ts ADDRESS
 */
import { readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { OracleClient } from "../../src/client/index.ts";

/** The longest calls of a phase, ms. */
export interface Longest {
  readonly waited: number;
  /** Processor time that the server's main thread used in the time of one call. */
  readonly worked: number;
}

export type LongestCalls = Readonly<Record<"getTs" | "getSeq" | "claim", Longest>>;

const PAUSE_MS = 5;
/** No other claim of the server's is dated so late, so it is never taken for a forgotten one. */
const LATER_MS = 60_000;

const [address = ""] = process.argv.slice(2);
const client = OracleClient.connect([address], { deadlineMs: 120_000 });
let server: number | undefined;
let orders = 0;
const calls = {
  getTs: () => client.getTs(),
  getSeq: () => client.getSeq("receipts", 1, {}),
  claim: () => {
    const claim = `steady-${process.pid}-${orders++}`;
    return client.getSeq("receipts", 1, { claim, since: Date.now() + LATER_MS });
  },
};
let longest = none();

process.on("message", (message: { readonly server: number }) => {
  const isFirst = server === undefined;
  server = message.server;
  process.send?.(longest);
  longest = none();
  if (isFirst) for (const name of Object.keys(calls)) void repeat(name as keyof typeof calls);
});
process.on("disconnect", () => process.exit());
process.send?.("ready");

async function repeat(name: keyof typeof calls): Promise<void> {
  for (;;) {
    const [phase, began] = [longest, { atMs: performance.now(), workedMs: workedMs() }];
    await calls[name]();
    const { waited, worked } = phase[name]; // of a phase that has ended, nobody asks again
    phase[name] = {
      waited: Math.max(waited, performance.now() - began.atMs),
      worked: Math.max(worked, workedMs() - began.workedMs),
    };
    await delay(PAUSE_MS);
  }
}

/** Processor time of the server's main thread since it started; 0 on systems that do not tell. */
function workedMs(): number {
  try {
    return Number(readFileSync(`/proc/${server}/schedstat`, "utf8").split(" ")[0]) / 1e6;
  } catch {
    return 0;
  }
}

function none(): Record<keyof typeof calls, Longest> {
  const longest = { waited: 0, worked: 0 };
  return { getTs: longest, getSeq: longest, claim: longest };
}
