/**
 * Appends commands to the log of a stopped node that is the only voter of its cluster. Its disk
 * alone is a quorum, so the commands are decided just as if the node were leading. The cluster
 * keeps its identity and its learners.
 */
import { type Epoch, leadershipAfterLoss } from "../../../lib/base/epoch.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import { slot } from "../../../lib/base/ids.ts";
import { invariant } from "../../../lib/base/invariant.ts";
import { type Ballot, epochOf } from "../../core/model/ballot.ts";
import { isVoter, votersOf } from "../../core/model/configuration.ts";
import { createEntry, type Entry } from "../../core/model/entry.ts";
import type { LogStorage } from "../log-storage.ts";

/**
 * All commands are in one write, because a node would serve with a part of them.
 * @param storage a storage that has just been opened
 * @param nowMs the wall clock time, from which the new ballot is derived
 * @param commandsOf called with the epoch of the new entries. Nothing is written if it throws.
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
  if (!isAlone || undecided?.kind === "config") {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `node ${node} was stopped during a membership change, or is not the only voter: start it and check \`tsoracle admin members\``,
    );
  }
  const origin: Ballot = { round: leadershipAfterLoss(image.promised.round, nowMs), prio: 0, node };
  const entries: Entry[] = [];
  const add = (kind: "start" | "app", payload: Uint8Array): void => {
    const previousChain = entries.at(-1)?.chain ?? image.lastChain;
    const at = slot(last + entries.length + 1);
    entries.push(createEntry({ slot: at, origin, kind, payload, previousChain }));
  };
  add("start", new Uint8Array());
  for (const command of commandsOf(epochOf(origin))) add("app", command);
  const end = entries.at(-1);
  invariant(end !== undefined, "a ballot has a first entry");
  await storage.write({
    seq: 1,
    image: {
      ...image,
      promised: origin,
      accepted: origin,
      decidedThrough: end.slot,
      last: end.slot,
      lastOrigin: origin,
      lastChain: end.chain,
    },
    ops: [{ type: "append", entries }],
  });
}
