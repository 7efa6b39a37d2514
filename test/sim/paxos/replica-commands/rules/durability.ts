/** W1 to W7: what a process believes about its disk. */
import { isDeepStrictEqual } from "node:util";
import { sameBallot } from "../../../../../src/paxos/core/model/ballot.ts";
import { ancestorAt, hasEntry } from "../../../../../src/testing/cluster/safety/log.ts";
import { must, type Rules, type TurnRecord, type Watched } from "./watched.ts";

export class DurabilityRules implements Rules {
  readonly #watched: Watched;

  constructor(watched: Watched) {
    this.#watched = watched;
    const { state, node } = watched;
    must(
      isDeepStrictEqual(state.image(), node.disk.image),
      "a process starts with the image on its disk (W4)",
    );
    must(
      state.role.type === "follower" && !state.role.synced,
      "a process starts as a follower that is out of step (W4)",
    );
    this.#checkOrigins();
  }

  onTurn({ actions }: TurnRecord): void {
    const { node, turn, state, history, before, cluster } = this.#watched;
    const { image, log, earlier } = history.disk;
    const { durable } = state.images;
    must(
      actions.write === undefined || node.writing === undefined,
      "one write is in flight at a time (W1)",
    );
    must(
      durable === image || earlier.includes(durable),
      "an image is durable only after its write (W2)",
    );
    if (state.isAllDurable) {
      const isStored =
        log === history.log &&
        image.cut === state.cut &&
        image.compactedThrough === state.log.compactedThrough &&
        sameBallot(image.promised, state.promised) &&
        sameBallot(image.accepted, state.accepted);
      must(isStored, "with no write pending, the disk equals the memory (W1)");
    }
    const applied = cluster.chosen.at(turn.appliedThrough);
    must(
      applied !== undefined && hasEntry(log, applied),
      "an applied entry is on the node's own disk (W7)",
    );
    // S2, S3. A snapshot replaces the log through its slot, so those entries are never applied.
    const { storedThrough } = state;
    must(
      storedThrough <= state.log.compactedThrough ||
        hasEntry(log, ancestorAt(history.log, storedThrough)),
      "slots that a pending write replaces do not count as stored (W7)",
    );
    const hasOnlyGrown =
      hasEntry(history.log, before.log) &&
      state.log.compactedThrough === before.image.compactedThrough;
    if (!hasOnlyGrown) this.#checkOrigins();
  }

  /** Logs are compared by their origins, which a process keeps separately from the entries. */
  #checkOrigins(): void {
    const { state, history } = this.#watched;
    must(state.log.cachedFrom > state.log.compactedThrough, "no compacted entry can be sent (S4)");
    const first = Math.max(1, state.log.compactedThrough);
    for (let entry = history.log; entry.slot >= first; entry = entry.parent) {
      must(
        sameBallot(state.log.originAt(entry.slot), entry.origin),
        "a process knows the origin of every slot of its log (INV-3)",
      );
      // A1, C1. Facts may leave the memory with their chains, because a member can fetch them.
      // `safety/writes.ts` compares the chains that are written to the disk.
      const mayBeEvicted =
        entry.slot > state.log.compactedThrough &&
        entry.slot < state.log.cachedFrom &&
        entry.slot <= state.decidedThrough;
      must(
        mayBeEvicted || state.log.chainAt(entry.slot) === entry.chain,
        "a process knows the chain of every slot of its log, except for evicted facts (INV-3)",
      );
    }
  }
}
