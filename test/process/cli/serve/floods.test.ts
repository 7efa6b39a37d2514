/**
 * Clients that flood a server with what costs them little: others are answered all the while, its
 * memory stays bounded, and it continues.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { granted, nextOf, nextTimestamp } from "../../../support/oracle/served.ts";
import { Processes, type Server } from "../../../support/processes/server-process.ts";
import { RawClient } from "../../../support/wire/raw-client.ts";
import { FLOODS, flood } from "./floods.ts";

const SECONDS = 1;
const CALLERS = 4;
/** A server that is not flooded has 100 to 150 MB. */
const MEMORY_MAX_KB = 400_000;

const processes = new Processes();
let server: Server;
let callers: readonly RawClient[];

beforeAll(async () => {
  server = await processes.serve(processes.directory());
  callers = Array.from({ length: CALLERS }, () => new RawClient(server.address));
  // Long keys, so that a list of them is the largest answer that there is.
  for (let made = 0; made < 1_000; made += 100) {
    const entries = Array.from({ length: 100 }, (_, index) => ({
      key: String(made + index).padStart(128, "k"),
      count: 1,
    }));
    granted(await (callers[0] as RawClient).call("GetSeqBatch", { entries }));
  }
});
afterAll(async () => {
  for (const caller of callers) caller.close();
  await processes.end();
});

test.each(FLOODS)("$name", async (each) => {
  writeFileSync(`/proc/${server.pid}/clear_refs`, "5"); // forgets the peak of its memory
  let isOver = false;
  const answered = callers.map(async (caller, index) => {
    let last = await nextOf(caller, `caller ${index}`);
    let answers = 0;
    for (; !isOver; answers++) {
      await nextTimestamp(caller);
      const next = await nextOf(caller, `caller ${index}`);
      expect(next).toBe(last + 1n);
      last = next;
    }
    return answers;
  });
  const { bytes } = await flood(server.address, each, SECONDS);
  isOver = true;
  expect(bytes, "bytes of the flood").toBeGreaterThan(1_000);
  for (const answers of await Promise.all(answered)) {
    expect(answers, "answers to an honest caller").toBeGreaterThan(0);
  }
  expect(peakKb(server.pid)).toBeLessThan(MEMORY_MAX_KB);
  const late = new RawClient(server.address);
  await nextTimestamp(late);
  late.close();
});

/** The most memory that the process has had. */
function peakKb(pid: number): number {
  const [, peak] = /^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8")) ?? [];
  return Number(peak);
}
