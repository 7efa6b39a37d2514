import type { Standstill } from "../../../src/checkers/deadlines.ts";

const BEAT_MS = 10;
/** Shorter ones are not worth to be noted. */
const LEAST_MS = 5;

/**
 * Notes when this process could not run though a timer was due. What it spent on work of its own is
 * no standstill: of that time it had a processor, and whoever kept the event loop busy has to
 * answer for it. Returns how to end this.
 */
export function watchStandstills(note: (standstill: Standstill) => void): () => void {
  let last = { at: process.hrtime.bigint(), cpu: process.cpuUsage() };
  const timer = setInterval(() => {
    const now = { at: process.hrtime.bigint(), cpu: process.cpuUsage() };
    const workedUs = now.cpu.user + now.cpu.system - last.cpu.user - last.cpu.system;
    const dueAt = last.at + BigInt(BEAT_MS * 1e6);
    const to = now.at - BigInt(workedUs * 1e3);
    if (to - dueAt >= LEAST_MS * 1e6) note({ from: dueAt, to });
    last = now;
  }, BEAT_MS).unref();
  return () => clearInterval(timer);
}
