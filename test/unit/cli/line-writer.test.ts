import * as fc from "fast-check";
import { afterEach, beforeEach, expect, vi } from "vitest";
import { LineWriter, WAITING_BYTES_MAX } from "../../../src/cli/io/line-writer.ts";
import { property } from "../../support/property.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] }));
afterEach(() => void vi.useRealTimers());

/** The number of bytes that the reader can accept, or the error with which a write fails. */
type Reader = number | "EAGAIN" | "ENOSPC" | "EPIPE";

/** A pipe whose reader the test controls. */
class Pipe {
  text = "";
  reader: Reader = 0;

  readonly output = (bytes: Uint8Array): number => {
    const { reader } = this;
    if (typeof reader !== "number" || reader === 0) {
      throw Object.assign(new Error("refused"), { code: reader === 0 ? "EAGAIN" : reader });
    }
    const taken = Math.min(reader, bytes.length);
    this.reader = reader - taken;
    this.text += Buffer.from(bytes.subarray(0, taken)).toString();
    return taken;
  };
}

const steps = fc.array(
  fc.oneof(
    { weight: 3, arbitrary: fc.record({ lines: fc.integer({ min: 1, max: 20 }) }) },
    fc.record({
      reader: fc.oneof(
        fc.nat({ max: 3_000_000 }),
        fc.constantFrom<Reader>("EAGAIN", "ENOSPC", "EPIPE"),
      ),
    }),
    fc.record({ waitMs: fc.nat({ max: 200 }) }),
  ),
  { maxLength: 40 },
);

property(
  "each line is written intact and in order, or is counted at the point where it was dropped",
  fc.property(steps, fc.constantFrom(100, 300_000), (script, width) => {
    const pipe = new Pipe();
    const writer = new LineWriter(pipe.output, (lines) => `missing ${lines}\n`);
    let count = 0;
    let hasLostReader = false;
    for (const step of script) {
      if ("lines" in step) {
        for (let i = 0; i < step.lines; i++) writer.write(`${count++} ${"x".repeat(width)}.\n`);
      } else if ("waitMs" in step) {
        vi.advanceTimersByTime(step.waitMs);
      } else {
        pipe.reader = step.reader;
      }
      if (pipe.reader !== "EPIPE") continue;
      hasLostReader = true;
      // The writer notices the broken pipe, and starts a new line for the next reader.
      vi.advanceTimersByTime(100);
      if (!pipe.text.endsWith("\n")) pipe.text += "\n";
    }
    const isOverfull = count * width > WAITING_BYTES_MAX;
    if (!hasLostReader && !isOverfull) expect(writer.dropped).toBe(0);
    // A reader that returns receives the buffered lines, and later lines without delay.
    pipe.reader = Number.POSITIVE_INFINITY;
    vi.advanceTimersByTime(10_000);
    writer.write(`${count++} x.\n`);
    vi.advanceTimersByTime(10_000);

    let next = 0;
    for (const line of pipe.text.split("\n").slice(0, -1)) {
      const [, missing] = /^missing (\d+)$/.exec(line) ?? [];
      if (missing !== undefined) {
        next += Number(missing);
      } else if (!hasLostReader || line.endsWith(".")) {
        expect(Number(line.split(" ")[0])).toBe(next);
        next += 1;
      }
    }
    expect(next).toBe(count);
  }),
);
