/**
 * Appends commands to the log of a stopped node that is the only voter of its cluster. Its disk is
 * a quorum, so it decides them as it would as leader. The cluster keeps its identity and learners.
 */
import { type Epoch, leadershipAfterLoss } from "../../../base/epoch.ts";
import { OracleError } from "../../../base/errors.ts";
import { slot } from "../../../base/ids.ts";
import { type Ballot, epochOf } from "../../core/model/ballot.ts";
import { isVoter, votersOf } from "../../core/model/configuration.ts";
import { createEntry, type Entry } from "../../core/model/entry.ts";
import type { LogStorage } from "../log-storage.ts";

/** Entries in one write. */
const BATCH = 64;

/**
 * A crash may leave only the first of the commands.
 * @param storage just opened
 * @param nowMs the wall clock, from which the new ballot derives
 * @param commandsOf gets the epoch of the entries. Nothing is written if it throws.
 * @throws OracleError TSO_WRONG_FORMAT if the cluster has, or may be about to have, other voters;
 * TSO_STORAGE
 */
export async function appendAsLoneVoter(
  storage: LogStorage,
  nowMs: number,
  commandsOf: (epoch: Epoch) => Iterable<Uint8Array>,
): Promise<void> {
  const { node, storageId } = storage;
  const { image } = storage.recovered();
  const { configuration, decidedThrough, last } = image;
  const [undecided] =
    last === decidedThrough
      ? []
      : await storage.read({ after: slot(last - 1), through: last, maxBytes: 1 });
  const isAlone = votersOf(configuration).length === 1 && isVoter(configuration, node, storageId);
  if (!isAlone || undecided?.kind === "config")
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `node ${node} was stopped during a change of members, or is not the only voter: start it, and check \`tsoracle admin members\``,
    );
  const origin: Ballot = { round: leadershipAfterLoss(image.promised.round, nowMs), prio: 0, node };
  const entries: Entry[] = [];
  const add = (kind: "start" | "app", payload: Uint8Array): void => {
    const previousChain = entries.at(-1)?.chain ?? image.lastChain;
    const at = slot(last + entries.length + 1);
    entries.push(createEntry({ slot: at, origin, kind, payload, previousChain }));
  };
  add("start", new Uint8Array());
  for (const command of commandsOf(epochOf(origin))) add("app", command);
  for (let seq = 1; ; seq++) {
    const batch = entries.slice((seq - 1) * BATCH, seq * BATCH);
    const end = batch.at(-1);
    if (end === undefined) return;
    await storage.write({
      seq,
      image: {
        ...image,
        ...{ promised: origin, accepted: origin, decidedThrough: end.slot },
        ...{ last: end.slot, lastOrigin: origin, lastChain: end.chain },
      },
      ops: [{ type: "append", entries: batch }],
    });
  }
}
