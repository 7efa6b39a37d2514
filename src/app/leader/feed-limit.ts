/** The size up to which a feed grows for its consumers. */
import { quoteOperandForShell } from "../../lib/base/shell.ts";
import type { FeedLimit } from "../../machine/feed-draft.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";

/** @param findRoom returns the memory that a backlog may take, in bytes */
export function createFeedLimit(
  machine: DefinedMachine,
  findRoom: () => number,
  adviseIfNotRun: FeedLimit["adviseIfNotRun"],
): FeedLimit {
  const findBytes = () => Math.floor(Math.max(machine.findRetention(), findRoom()));
  return { findBytes, adviseIfNotRun };
}

export function adviseRemoval(machine: string, consumer: string): string {
  return `If no node runs it any more, run \`tsoracle tables remove-consumer ${machine} ${quoteOperandForShell(consumer)}\`, or call removeConsumer`;
}
