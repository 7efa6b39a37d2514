import type { Epoch } from "../../base/epoch.ts";
import { failpoint, failpointsArmed } from "../../base/failpoints.ts";
import type { ConsensusDriver, Submitted } from "../../oracle/driver.ts";
import type { GroupOutcome, SequenceGroup } from "../../oracle/rules/blocks.ts";
import type { OracleOutcome } from "../../oracle/rules/command.ts";
import type { ServerTimers } from "../../timers.ts";
import { type EntrySize, inEntries } from "./entries.ts";

export type GroupAnswer = GroupOutcome | Exclude<Submitted, { type: "applied" }>;

export interface WaitingGroup {
  readonly epoch: Epoch;
  readonly request: { readonly group: SequenceGroup; readonly isAwaited: boolean };
  /** Must not throw: other requests wait for the same command. */
  settle(answer: GroupAnswer): void;
}

/**
 * Combines the requests that arrive in one turn of the event loop into one command, or as few as
 * the bounds allow. On a log they share one entry, one flush and one round of messages; on a file
 * or a store, one write. It needs no timer.
 */
export class SequenceBatcher {
  readonly #driver: ConsensusDriver;
  readonly #timers: ServerTimers;
  #waiting: WaitingGroup[] = [];

  constructor(driver: ConsensusDriver, timers: ServerTimers) {
    this.#driver = driver;
    this.#timers = timers;
  }

  submit(next: WaitingGroup): void {
    if (this.#waiting.push(next) === 1) this.#timers.soon(() => this.#flush());
  }

  #flush(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    const hasOtherEpoch = (a: WaitingGroup, b: WaitingGroup): boolean => a.epoch !== b.epoch;
    for (const entry of inEntries(waiting.filter(isAwaited), sizeOf, hasOtherEpoch))
      void this.#propose(entry);
  }

  async #propose(entry: readonly WaitingGroup[]): Promise<void> {
    if (failpointsArmed()) await failpoint("server/before-sequence");
    const submitted = await this.#driver.submit({
      type: "sequence",
      epoch: entry[0]?.epoch,
      groups: entry.map(({ request }) => request.group),
    });
    if (failpointsArmed()) await failpoint("server/after-sequence");
    entry.forEach(({ request, settle }, index) => {
      settle(
        submitted.type === "applied"
          ? groupOutcome(submitted.outcome, { index, blocks: request.group.length })
          : submitted,
      );
    });
  }
}

function sizeOf({ request }: WaitingGroup): EntrySize {
  const { group } = request;
  let units = 0;
  for (const { key } of group) units += key.length;
  return { requests: 1, blocks: group.length, units };
}

/**
 * An outcome of another type, or with too few groups or blocks, is a driver's bug: whether the
 * blocks were granted is then unknown.
 */
function groupOutcome(
  outcome: OracleOutcome,
  { index, blocks }: { readonly index: number; readonly blocks: number },
): GroupAnswer {
  const group = outcome.type === "sequence" ? outcome.groups[index] : undefined;
  const isComplete = group?.type !== "granted" || group.starts.length === blocks;
  if (group !== undefined && isComplete) return group;
  return {
    type: "unknown",
    reason: "storage",
    detail: `the driver answered a sequence with ${outcome.type}`,
  };
}

/** Drops requests whose caller has given up: numbers granted to them would be lost. */
function isAwaited({ request, settle }: WaitingGroup): boolean {
  if (!request.isAwaited) settle({ type: "not-applied", reason: "aborted" });
  return request.isAwaited;
}
