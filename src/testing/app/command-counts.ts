/** Counts what the commands of `checkMachine` did. */
import { isDeepStrictEqual } from "node:util";
import { invariant } from "../../lib/base/invariant.ts";
import { type Applied, readView } from "./check-case.ts";
import { hasChanged, type Replica } from "./replicas.ts";

/** How the checked calls of one command ended. */
export interface CommandCounts {
  /** The calls that changed a row or took a number, or changed a hand-written machine's snapshot. */
  readonly tookEffect: number;
  /** The calls that returned, and left the state as it was. */
  readonly changedNothing: number;
  /** The calls that the command refused, or whose input was invalid. */
  readonly refused: number;
  /** The calls that threw another exception, which only `strict: false` allows. */
  readonly threw: number;
}

/** @internal */
export class Tally {
  readonly counts: Record<string, Record<keyof CommandCounts, number>> = {};
  /** The last reason for which each command did not return. */
  readonly #reasons = new Map<string, string>();

  constructor(commands: readonly string[]) {
    for (const command of commands) {
      this.counts[command] = { tookEffect: 0, changedNothing: 0, refused: 0, threw: 0 };
    }
  }

  /** @param handWritten a new replica, if the machine is hand-written and so has no rows to compare */
  async add(history: readonly Applied[], handWritten: Replica | undefined): Promise<void> {
    const changes =
      handWritten === undefined
        ? history.map(({ effect }) => hasChanged(effect))
        : await compareSnapshots(handWritten, history);
    for (const [index, { step, effect }] of history.entries()) {
      const counts = this.counts[step.command];
      invariant(counts !== undefined, "only the machine's commands are generated");
      if (effect.status === "returned") {
        counts[changes[index] ? "tookEffect" : "changedNothing"] += 1;
      } else {
        counts[effect.status === "refused" ? "refused" : "threw"] += 1;
        this.#reasons.set(step.command, effect.reason);
      }
    }
  }

  /** @throws Error if a command never returned, because the check proves nothing about it */
  checkProven(): void {
    for (const [command, { tookEffect, changedNothing }] of Object.entries(this.counts)) {
      if (tookEffect + changedNothing > 0) continue;
      const reason = this.#reasons.get(command) ?? "it was never generated, so raise runs";
      throw new Error(`Command ${command} never succeeded, so it was not checked: ${reason}.`);
    }
  }
}

/** Returns whether each command changes the replica's snapshot. */
async function compareSnapshots(replica: Replica, history: readonly Applied[]): Promise<boolean[]> {
  const changes: boolean[] = [];
  let before = await readView(replica.machine.capture());
  for (const [index, { step }] of history.entries()) {
    replica.attempt(step, index).commit();
    const after = await readView(replica.machine.capture());
    changes.push(!isDeepStrictEqual(before, after));
    before = after;
  }
  return changes;
}
