/** Checks what a single node writes, claims, applies and reports, without the core's own code. */
import { type NodeId, slot } from "../../../src/lib/base/ids.ts";
import { BALLOT_ZERO, compareBallots, sameBallot } from "../../../src/paxos/core/model/ballot.ts";
import type { Effects, RequestNumber } from "../../../src/paxos/core/model/effects.ts";
import type { Entry } from "../../../src/paxos/core/model/entry.ts";
import type {
  AcceptedMessage,
  FetchRequestMessage,
  LogState,
  ProtocolMessage,
  SyncMessage,
} from "../../../src/paxos/core/model/messages.ts";
import { Violation } from "../../../src/testing/cluster/observed.ts";
import { ballotOf, entriesText, messageText } from "../paxos/paxos-text.ts";
import type { Disk, Frozen } from "./frozen.ts";
import { configAt, type Log, prefix, startsWith } from "./logs.ts";

/** The command of each proposal, by which it is found in a log. */
export function payloadOf(id: RequestNumber): string {
  return `p${id}`;
}

/** The disk after one batch, checked for INV-5, INV-7, W6 and S4. */
export function written(node: NodeId, disk: Disk, log: Log, image: Image): Disk {
  const before = disk.image;
  const details = { node, before: imageText(before), after: imageText(image) };
  if (compareBallots(image.promised, before.promised) < 0) {
    throw new Violation("mono", "a durable promise never goes down", details);
  }
  if (compareBallots(image.accepted, before.accepted) < 0) {
    throw new Violation("mono", "a durable accepted ballot never goes down", details);
  }
  if (compareBallots(image.accepted, image.promised) > 0) {
    throw new Violation("mono", "nothing is accepted above the promise", details);
  }
  if (image.decidedThrough < before.decidedThrough) {
    throw new Violation("mono", "a decided entry stays decided", details);
  }
  if (
    (compareBallots(image.accepted, before.accepted) ||
      image.cut - before.cut ||
      image.last - before.last) < 0
  ) {
    throw new Violation(
      "mono",
      "a log gets shorter only with a new ballot or a counted truncation",
      details,
    );
  }
  if (image.last !== log.last || image.lastChain !== (log.entry?.chain ?? 0)) {
    throw new Violation("disk", "an image names the last entry of its log", details);
  }
  if (!startsWith(log, prefix(disk.log, before.decidedThrough))) {
    throw new Violation("agreement", "a decided entry never changes", details);
  }
  assertMembers(node, image, log);
  const after = { image, log, snapshots: disk.snapshots };
  assertCompaction(node, after);
  return after;
}

type Image = Disk["image"];

/**
 * Checks D2 and W6: the configuration is that of the last decided slot, and no entry follows an
 * undecided configuration.
 */
function assertMembers(node: NodeId, { configuration, decidedThrough }: Image, log: Log): void {
  const decided = configAt(log, decidedThrough);
  const details = { node, version: configuration.version, decidedThrough, last: log.last };
  if (configuration.slot !== decided.slot) {
    throw new Violation("config-lemma", "the members are those of the last decided slot", details);
  }
  if (log.last > decidedThrough && configAt(log, slot(log.last - 1)) !== decided) {
    throw new Violation("config-lemma", "nothing follows undecided members on a disk", details);
  }
}

/** Checks S4: a log begins after one of its own entries, which two snapshots cover. */
function assertCompaction(node: NodeId, { image, log, snapshots }: Disk): void {
  const { compactedThrough, compactedOrigin, compactedChain, decidedThrough } = image;
  if (compactedThrough === 0) return;
  const entry = prefix(log, decidedThrough).entries[compactedThrough - 1];
  if (entry?.chain !== compactedChain || !sameBallot(entry.origin, compactedOrigin)) {
    throw new Violation("disk", "an image names the last compacted entry, which is decided", {
      node,
      compactedThrough,
    });
  }
  if (compactedThrough > (snapshots.at(-2)?.slot ?? 0)) {
    throw new Violation("disk", "a node keeps the log after its second newest snapshot", {
      node,
      compactedThrough,
    });
  }
}

function imageText({ promised, accepted, last, lastOrigin, decidedThrough }: Image): string {
  return `promised ${ballotOf(promised)} accepted ${ballotOf(accepted)} decided ${decidedThrough} last ${last}@${ballotOf(lastOrigin)}`;
}

export function assertFollows(node: NodeId, before: Frozen, after: Frozen): void {
  if (after.memory.decidedThrough < before.memory.decidedThrough) {
    throw new Violation("mono", "a decided entry stays decided", { node });
  }
  if (!startsWith(after.log, prefix(before.log, before.memory.decidedThrough))) {
    throw new Violation("agreement", "a decided entry never changes", {
      node,
      through: before.memory.decidedThrough,
    });
  }
  const was = before.role;
  const is = after.role;
  if (
    was.type === "leader" &&
    is.type === "leader" &&
    sameBallot(was.ballot, is.ballot) &&
    !startsWith(after.log, before.log)
  ) {
    throw new Violation("prefix", "a leader's log only grows", { node });
  }
}

/**
 * A2. A sync that raises `accepted` makes the log equal to the leader's, at least through `floor`.
 */
export function assertSynced(node: NodeId, sync: SyncMessage, before: Frozen, after: Frozen): void {
  if (sameBallot(before.memory.accepted, after.memory.accepted)) return;
  const { base, baseOrigin, entries, floor } = sync;
  const isEqual =
    sameBallot(after.log.entries[base - 1]?.origin, baseOrigin) &&
    entries.every((entry) => hasEntry(after.log, entry));
  if (!isEqual || base + entries.length < floor) {
    throw new Violation("prefix", "a node accepts a ballot only with its leader's log", {
      node,
      message: messageText(sync),
      log: entriesText(after.log.entries.slice(1)),
    });
  }
}

/** C2, P6. Facts are decided and stored, and a tail is sent only under a durable promise. */
export function assertFetched(
  node: NodeId,
  request: FetchRequestMessage,
  { disk, memory }: Frozen,
  sends: readonly { readonly message: ProtocolMessage }[],
): void {
  const facts = prefix(disk.log, memory.decidedThrough);
  for (const { message } of sends) {
    if (message.type !== "fetch-reply") continue;
    const isStored =
      request.kind === "tail"
        ? sameBallot(disk.image.promised, request.ballot)
        : message.entries.every((entry) => hasEntry(facts, entry));
    if (!isStored) {
      throw new Violation("ack-durable", "a fetch is answered only from what is on the disk", {
        node,
        message: messageText(message),
        disk: imageText(disk.image),
      });
    }
  }
}

/** INV-8: the disk already holds what a message claims, and what is applied. */
export function assertDurable(
  node: NodeId,
  { image, log }: Disk,
  after: Frozen,
  { sends, serve, apply }: Effects,
): void {
  for (const { message } of sends) {
    if (!isCovered(message, image)) {
      throw new Violation("ack-durable", "a message claims only what is on the disk", {
        node,
        message: messageText(message),
        disk: imageText(image),
      });
    }
  }
  if (serve.some((facts) => facts.after < image.compactedThrough)) {
    throw new Violation("disk", "compacted entries are not read from the disk", { node });
  }
  if (apply === undefined) return;
  if (apply.through > after.memory.decidedThrough) {
    throw new Violation("apply-order", "only decided entries are applied", { node });
  }
  if (apply.through > log.last || !startsWith(log, prefix(after.log, apply.through))) {
    throw new Violation(
      "apply-order",
      "an entry is applied only after the node's own disk has it",
      {
        node,
        through: apply.through,
      },
    );
  }
}

/** D4. `HistoryChecker` checks that no refused proposal is chosen. */
export function assertOutcomes(node: NodeId, { log, memory }: Frozen, effects: Effects): void {
  for (const result of effects.proposals) {
    if (result.type === "not-applied") continue;
    if (result.type === "unknown") {
      throw new Violation("outcome", "only an installed snapshot makes an outcome unknown", {
        node,
      });
    }
    const there = prefix(log, memory.decidedThrough).entries[result.slot - 1];
    if (there === undefined || Buffer.from(there.payload).toString() !== payloadOf(result.id)) {
      throw new Violation("outcome", "a proposal that is reported as decided is in that slot", {
        node,
        slot: result.slot,
      });
    }
  }
}

/** The preconditions for sending, from the protocol's table of messages. */
function isCovered(m: ProtocolMessage, image: Image): boolean {
  switch (m.type) {
    case "prepare":
    case "sync":
    case "accept":
      return sameBallot(image.promised, m.ballot);
    case "promise":
      return sameBallot(image.promised, m.ballot) && describesLog(m, image);
    case "sync-request": {
      // A6: a request for a sync from the last fact describes only the facts.
      const isFromFact = sameBallot(m.accepted, BALLOT_ZERO) && m.last === image.decidedThrough;
      return sameBallot(image.promised, m.ballot) && (isFromFact || describesLog(m, image));
    }
    case "accepted":
      return holdsVote(m, image);
    case "heartbeat-reply":
      return (
        m.last === image.last &&
        m.decidedThrough === image.decidedThrough &&
        (m.accepted === undefined || holdsVote(m.accepted, image))
      );
    case "fetch-reply":
      return m.decidedThrough <= image.last; // `assertFetched` checks the entries
    default:
      return true;
  }
}

function describesLog({ accepted, last, lastOrigin }: LogState, image: Image): boolean {
  return (
    sameBallot(image.accepted, accepted) &&
    image.last === last &&
    sameBallot(image.lastOrigin, lastOrigin)
  );
}

function holdsVote(vote: Pick<AcceptedMessage, "ballot" | "through">, image: Image): boolean {
  return sameBallot(image.accepted, vote.ballot) && image.last >= vote.through;
}

function hasEntry(log: Log, entry: Entry): boolean {
  return log.entries[entry.slot - 1]?.chain === entry.chain;
}
