/**
 * The check at the end of every log test: all nodes have applied the same entries, and the reported
 * outcome of each proposal is correct.
 */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import type { ProposalOutcome } from "../../log.ts";
import type { RecordedEntry } from "./log-machine.ts";

export interface Proposal {
  /** The node that received the proposal. */
  readonly node: number;
  readonly text: string;
  /** Undefined while the proposal is pending. */
  outcome: ProposalOutcome | undefined;
  readonly settled: Promise<ProposalOutcome>;
}

/**
 * @param applied the entries that each node has applied, by the node's number
 * @throws AssertionError
 */
export function assertOutcomes(
  applied: readonly (readonly RecordedEntry[])[],
  proposals: readonly Proposal[],
): void {
  const entries = assertSameEntries(applied);
  const found = countByText(entries);
  const reported = {
    applied: countByText(proposalsWith("applied", proposals)),
    unknown: countByText(proposalsWith("unknown", proposals)),
  };
  for (const text of new Set(proposals.map((proposal) => proposal.text))) {
    const [count = 0, asApplied = 0, asUnknown = 0] = [
      found,
      reported.applied,
      reported.unknown,
    ].map((counts) => counts.get(text));
    assert.ok(
      count >= asApplied,
      `propose() reported "${text}" as applied ${asApplied} times, but it was applied ${count} times`,
    );
    assert.ok(
      count <= proposals.filter((proposal) => proposal.text === text).length,
      `"${text}" was applied ${count} times, which is more often than it was proposed: skip the copies that a retry appends`,
    );
    assert.ok(
      count <= asApplied + asUnknown,
      `propose() reported "${text}" as not applied, but it was applied`,
    );
  }
  const slots = proposals.flatMap(({ outcome }) =>
    outcome?.type === "applied" ? [outcome.slot] : [],
  );
  const repeated = slots.find((slot, index) => slots.indexOf(slot) !== index);
  assert.ok(repeated === undefined, `propose() reported entry ${repeated} to two proposals`);
}

/**
 * Checks "A decided entry is final", under which a node may lag behind the others.
 * @returns the longest list
 */
function assertSameEntries(applied: readonly (readonly RecordedEntry[])[]) {
  const longest = applied.reduce((one, other) => (other.length > one.length ? other : one), []);
  for (const [node, entries] of applied.entries()) {
    for (const [index, entry] of entries.entries()) {
      if (!isDeepStrictEqual(entry, longest[index])) {
        assert.fail(
          `every node must apply the same entries in the same order, but at position ${index + 1} node ${node} applied ${formatRecordedEntry(entry)}, and another node ${formatRecordedEntry(longest[index])}`,
        );
      }
    }
  }
  return longest;
}

function formatRecordedEntry(entry: RecordedEntry | undefined): string {
  return entry === undefined
    ? "nothing"
    : `entry ${entry.slot} of epoch ${entry.epoch}, "${entry.text}"`;
}

function proposalsWith(
  type: ProposalOutcome["type"],
  proposals: readonly Proposal[],
): readonly Proposal[] {
  return proposals.filter(({ outcome }) => outcome?.type === type);
}

function countByText(items: Iterable<{ readonly text: string }>): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const { text } of items) counts.set(text, (counts.get(text) ?? 0) + 1);
  return counts;
}
