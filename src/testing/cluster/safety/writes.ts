/** Checks every write that a node requests, and every snapshot that its machine installs. */
import type { NodeId } from "../../../lib/base/ids.ts";
import { sameBallot } from "../../../paxos/core/model/ballot.ts";
import type { Configuration } from "../../../paxos/core/model/configuration.ts";
import type { PersistBatch } from "../../../paxos/core/model/image.ts";
import type { LogPoint, SnapshotMeta } from "../../../paxos/core/model/snapshot.ts";
import { Violation } from "../observed.ts";
import { ancestorAt, formatEntry, hasEntry, type LogNode, type LogTree } from "./log.ts";
import { assertMembersOnDisk } from "./members.ts";
import type { ProcessHistory } from "./process.ts";
import type { ChosenLog } from "./votes.ts";

/** Applies the operations of a batch to the log, checking that each one is valid at that point. */
export function assertWrite(
  history: ProcessHistory,
  { image, ops }: PersistBatch,
  tree: LogTree,
  chosen: ChosenLog,
): void {
  const { node } = history.process;
  let log = history.requestedLog;
  for (const op of ops) {
    if (op.type === "append") {
      for (const entry of op.entries) log = tree.add(entry, log, node);
      continue;
    }
    if (op.type === "install") {
      const point = assertChosen(node, op.point, chosen);
      const details = { node, at: op.point.slot, has: formatEntry(log) };
      if (op.keepTail && !hasEntry(log, point)) {
        throw new Violation(
          "prefix",
          "a log keeps the entries after a snapshot only if it has the snapshot's last entry",
          details,
        );
      }
      if (!op.keepTail && hasEntry(log, point) && log.slot > point.slot) {
        throw new Violation(
          "prefix",
          "a log that has the snapshot's last entry keeps the entries after it",
          details,
        );
      }
      if (!op.keepTail) log = point;
      continue;
    }
    if (op.from <= history.disk.image.decidedThrough) {
      throw new Violation("agreement", "a decided entry is never removed", {
        node,
        from: op.from,
        decidedThrough: history.disk.image.decidedThrough,
      });
    }
    if (op.last !== log.slot) {
      throw new Violation("prefix", "a truncation identifies the last entry of the log", {
        node,
        claimed: op.last,
        has: formatEntry(log),
      });
    }
    log = ancestorAt(log, op.from - 1);
  }
  if (image.last !== log.slot || image.lastChain !== log.chain) {
    throw new Violation("prefix", "a write's image identifies the last entry after the write", {
      node,
      last: image.last,
      has: formatEntry(log),
    });
  }
  assertMembersOnDisk(node, image, log);
  history.requestedLog = log;
}

/** The machine was replaced by a snapshot, which contains every entry through its slot. */
export function assertInstalled(
  { process, application }: ProcessHistory,
  meta: SnapshotMeta,
  chosen: ChosenLog,
): void {
  const { node, disk } = process;
  assertChosen(node, meta, chosen);
  if (meta.slot < application.applied) {
    throw new Violation("apply-order", "a machine never goes back to an earlier slot", {
      node,
      to: meta.slot,
      applied: application.applied,
    });
  }
  if (disk.image.compactedThrough > meta.slot || disk.image.decidedThrough < meta.slot) {
    throw new Violation(
      "apply-order",
      "a machine installs a snapshot only after the node's disk has recorded it",
      { node, at: meta.slot, begins: disk.image.compactedThrough },
    );
  }
  application.applied = meta.slot;
}

/**
 * The point at which a snapshot ends, or a log begins, must be a chosen entry, with the
 * configuration of its slot. @returns that entry
 */
export function assertChosen(
  node: NodeId,
  point: LogPoint & { readonly configuration?: Configuration },
  log: ChosenLog,
): LogNode {
  const chosen = log.at(point.slot);
  if (
    chosen === undefined ||
    !sameBallot(chosen.origin, point.origin) ||
    chosen.chain !== point.chain
  ) {
    throw new Violation("agreement", "a snapshot ends with a chosen entry", {
      node,
      point: formatEntry(point),
      chosen: chosen && formatEntry(chosen),
    });
  }
  if (
    point.configuration !== undefined &&
    point.configuration.version !== log.configurationAt(point.slot).version
  ) {
    throw new Violation("config-lemma", "a snapshot has the configuration of its slot", {
      node,
      point: formatEntry(point),
      version: point.configuration.version,
    });
  }
  return chosen;
}
