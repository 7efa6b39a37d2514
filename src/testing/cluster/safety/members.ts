/**
 * Checks each configuration that is decided against the one before it (rule M1), and those on the
 * disks against the chosen ones.
 */
import type { NodeId } from "../../../lib/base/ids.ts";
import type { Prng } from "../../../lib/base/prng.ts";
import {
  type Configuration,
  configurationCodec,
  quorumOf,
  votersOf,
} from "../../../paxos/core/model/configuration.ts";
import type { Image } from "../../../paxos/core/model/image.ts";
import type { SimulatedNode } from "../cluster.ts";
import { Violation } from "../observed.ts";
import { ancestorAt, formatEntry, type LogNode } from "./log.ts";

/** @param storageIds the disks of all members so far */
export function assertNextMembers(entry: LogNode, storageIds: Map<string, number>): void {
  const after = configurationCodec.decode(entry.payload);
  const before = entry.parent.config;
  const fail = (claim: string): never => {
    throw new Violation("config-lemma", claim, { entry: formatEntry(entry), after });
  };
  if (after.slot !== entry.slot) fail("a configuration records its own slot");
  for (const { id, storageId } of after.members) {
    if ((storageIds.get(storageId) ?? id) !== id) fail("a disk is never bound to another member");
    else storageIds.set(storageId, id);
  }
  if (before.kind !== "config") return;
  const earlier = configurationCodec.decode(before.payload);
  if (after.version !== earlier.version + 1) fail("versions increase by one");
  if (votersThatDiffer(earlier, after) > 1) fail("at most one voter is added or removed at a time");
  if (after.nextNodeId < earlier.nextNodeId) fail("an id is never used again");
  const known = new Set(earlier.members.map(({ id }) => id));
  if (after.members.some(({ id }) => !known.has(id) && id < earlier.nextNodeId)) {
    fail("an id is never used again");
  }
}

/**
 * D2, M3, W6. A disk stores the configuration as of its last decided slot, and holds no entries
 * after an undecided configuration.
 * @param last the end of the log on that disk
 */
export function assertMembersOnDisk(
  node: NodeId,
  { configuration, decidedThrough }: Image,
  last: LogNode,
): void {
  const { config } = ancestorAt(last, decidedThrough);
  const details = { node, decidedThrough, last: formatEntry(last), has: configuration.version };
  if (configuration.slot !== config.slot) {
    throw new Violation("config-lemma", "the members are those of the last decided slot", details);
  }
  if (last.slot > decidedThrough && last.parent.config !== config) {
    throw new Violation(
      "config-lemma",
      "no entry follows an undecided configuration on a disk",
      details,
    );
  }
}

/**
 * Draws a quorum of voters that must be able to decide alone, or returns undefined while a change
 * is in progress. A change is complete once a quorum of the new members has stored it as decided
 * (M6) and no log contains a later one.
 */
export function drawQuorum(
  configuration: Configuration,
  nodes: readonly SimulatedNode[],
  prng: Prng,
): readonly number[] | undefined {
  const voters = votersOf(configuration);
  const isPending = ({ process, disk }: SimulatedNode): boolean =>
    process?.paused === true ||
    process?.turn.replica.state.pendingConfig !== undefined ||
    (disk.image.last > configuration.slot && disk.entry(disk.image.last)?.kind === "config");
  const informed = voters.filter(
    (id) => (nodes[id - 1]?.disk.image.decidedThrough ?? 0) >= configuration.slot,
  );
  const size = quorumOf(configuration);
  if (informed.length < size || nodes.some(isPending)) return undefined;
  const left = voters.map((id) => id - 1);
  return Array.from({ length: size }, () => left.splice(prng.below(left.length), 1)).flat();
}

function votersThatDiffer(a: Configuration, b: Configuration): number {
  const votersOf = ({ members }: Configuration): ReadonlySet<string> =>
    new Set(
      members
        .filter(({ role }) => role === "voter")
        .map(({ id, storageId }) => `${id} ${storageId}`),
    );
  const before = votersOf(a);
  const after = votersOf(b);
  const missing = (from: ReadonlySet<string>, to: ReadonlySet<string>): number =>
    [...from].filter((voter) => !to.has(voter)).length;
  return missing(before, after) + missing(after, before);
}
