/** Generated faults of one process on a faulty disk. */
import * as fc from "fast-check";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { type FaultyDisk, systemError } from "../../../src/testing/faulty-disk.ts";
import { isCrash } from "./crashes.ts";

export interface ProcessFaults {
  /** After an error, the disk works again. */
  readonly type: "none" | "crash" | "EIO" | "ENOSPC";
  /** The kind of operation that meets the fault, and how many of them succeed first. */
  readonly target: readonly [name: string, after: number];
  /** The fate of unflushed data when the process ends. */
  readonly end: "kill" | "drops" | "tears";
  readonly seed: number;
}

export const anyProcessFaults: fc.Arbitrary<ProcessFaults> = fc.noBias(
  fc.record({
    type: fc.constantFrom("none", "crash", "crash", "EIO", "ENOSPC"),
    target: fc.oneof(
      fc.tuple(fc.constant("any"), fc.nat(80)),
      fc.tuple(fc.constantFrom("write", "datasync"), fc.nat(10)),
      fc.tuple(fc.constantFrom("syncDirectory", "link", "remove"), fc.nat(4)),
    ),
    end: fc.constantFrom("kill", "drops", "tears"),
    seed: fc.noShrink(fc.nat()),
  }),
);

/**
 * Runs a process until it returns or the fault ends it.
 * @returns the disk as the next process finds it.
 */
export async function runProcess(
  disk: FaultyDisk,
  { type, target: [target, after], end, seed }: ProcessFaults,
  run: () => Promise<void>,
): Promise<FaultyDisk> {
  let seen = 0;
  /** The system errors that the fault explains. */
  const causes: string[] = [];
  disk.before = ({ name, path }) => {
    if (type === "none" || (target !== "any" && target !== name)) return;
    // S3, S5. A snapshot with an unreadable description counts as damaged, and may be replaced.
    if (name === "read" && path.endsWith(".meta")) return;
    if (seen++ !== after) return;
    causes.push(`${type}: ${path}`);
    // A temporary file that could not be removed blocks its name until the next start.
    if (name === "remove") causes.push(`EEXIST: ${path}`);
    if (type !== "crash") throw systemError(type, path);
    disk.kill();
  };
  await run().catch((error: unknown) => {
    const isInjected =
      error instanceof OracleError && causes.some((cause) => error.message.includes(cause));
    if (!isInjected && !isCrash(error)) throw error;
  });
  if (end === "kill") return disk.kill();
  return disk.powerCut(end === "drops" ? end : createPrng(seed));
}
