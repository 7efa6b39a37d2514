/**
 * Three steady callers, which request timestamps, numbers, and numbers with claims. Each calls
 * sequentially with a short pause. Runs as a child process of the benchmark. Each message contains
 * the server's pid, and the reply contains the longest calls since the previous message. The first
 * message starts the callers.
 *
 *     node --import tsx bench/support/claims-caller.ts ADDRESS
 */
import { readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { OracleClient } from "../../src/client/index.ts";

/** The longest calls of a phase, in milliseconds. */
export interface Longest {
  readonly waited: number;
  /** The CPU time that the server's main thread used during one call. */
  readonly worked: number;
}

export type LongestCalls = Readonly<Record<"getTs" | "getSeq" | "claim", Longest>>;

const PAUSE_MS = 5;
/** Dates each claim later than all others, so that it is never mistaken for a forgotten claim. */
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
    const phase = longest;
    const began = { atMs: performance.now(), workedMs: workedMs() };
    await calls[name]();
    const { waited, worked } = phase[name]; // harmless if the phase has already been reported
    phase[name] = {
      waited: Math.max(waited, performance.now() - began.atMs),
      worked: Math.max(worked, workedMs() - began.workedMs),
    };
    await delay(PAUSE_MS);
  }
}

/** Returns the CPU time of the server's main thread since it started, or 0 without procfs. */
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
