/** What the safety checker records about one process, from startup to exit. */
import type { Slot } from "../../../lib/base/ids.ts";
import type { Entry } from "../../../paxos/core/model/entry.ts";
import type { Image } from "../../../paxos/core/model/image.ts";
import { type ObservedProcess, Violation } from "../observed.ts";
import type { ApplicationHistory } from "./clients.ts";
import type { DiskHistory } from "./disk.ts";
import { formatEntry, type LogNode, type LogTree } from "./log.ts";
import type { LeadershipRecord } from "./votes.ts";

export interface ProcessHistory {
  readonly process: ObservedProcess;
  readonly disk: DiskHistory;
  readonly application: ApplicationHistory;
  /** End of its log in memory. */
  log: LogNode;
  /** End of its log on disk once every write that it has requested is complete. */
  requestedLog: LogNode;
  decidedThrough: Slot;
  /** Its latest leadership. */
  leadership: LeadershipRecord | undefined;
  /** Whether that leadership continues. */
  isLeader: boolean;
}

/**
 * Finds the end of the process's log in the tree, and adds the entries that it appended in this
 * turn. These are still in its memory, because they are not decided.
 */
export function followLog(history: ProcessHistory, image: Image, tree: LogTree): void {
  const { last, lastOrigin, lastChain } = image;
  if (history.log.slot === last && history.log.chain === lastChain) return;
  const { node, turn } = history.process;
  const known = tree.known(last, lastOrigin, lastChain, node);
  if (known !== undefined) {
    history.log = known;
    return;
  }
  const fresh: Entry[] = [];
  let log = tree.root;
  for (let at = last; at > 0; at--) {
    if (at === image.compactedThrough) {
      log = tree.known(at, image.compactedOrigin, image.compactedChain, node) ?? log;
      break;
    }
    const entry = turn.replica.cachedEntry(at);
    if (entry === undefined) {
      throw new Violation("prefix", "an undecided entry is in memory", { node, at, last });
    }
    const there = tree.known(entry.slot, entry.origin, entry.chain, node);
    if (there !== undefined) {
      log = there;
      break;
    }
    fresh.push(entry);
  }
  for (let i = fresh.length - 1; i >= 0; i--) {
    const entry = fresh[i];
    if (entry !== undefined) log = tree.add(entry, log, node);
  }
  if (log.slot !== last || log.chain !== lastChain) {
    throw new Violation("prefix", "an image identifies the last entry of its log", {
      node,
      last,
      has: formatEntry(log),
    });
  }
  history.log = log;
}
