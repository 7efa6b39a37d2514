/**
 * Checks the guarantees of sequences. Other runs of this command may use the same sequences
 * concurrently, so a gap counts only if no other run could have caused it.
 */

import { counted } from "../../../lib/platform/format.ts";
import { checkSequence, type SequenceViolation } from "../../../testing/checkers/sequences.ts";
import { attributeGap } from "./block-sizes.ts";
import type { BlocksTaken, Facts } from "./facts.ts";
import { BATCH_KEYS, type Finding, finding, type History } from "./history.ts";
import { withoutAnswers } from "./without-answers.ts";

/** No value of a sequence is granted twice, and none is skipped. */
export function verifySequences(
  facts: Facts,
  { calls, blocks: sizes, isPartial }: History,
): Finding {
  const { blocks, openBlocks } = facts;
  if (blocks.length < 2) return withoutAnswers("sequences", calls, ["getSeq", "getSeqBatch"]);
  const first = new Map<string, bigint>();
  for (const { blocks: taken, answer } of blocks) {
    taken.forEach(({ key }, index) => {
      const start = answer?.starts[index] ?? 0n;
      const lowest = first.get(key);
      if (lowest === undefined || start < lowest) first.set(key, start);
    });
  }
  const { violations, keys } = checkSequence({ requests: blocks, first });
  const found = violations.flatMap(formatViolation);
  let others = 0n;
  for (const [key, { missing }] of keys) {
    /** The number of blocks of this run's size that appear in no response. */
    let own = 0;
    for (const { start, end } of missing) {
      const length = end - start;
      const taker = attributeGap(length, sizes);
      if (taker === "none") found.push(`${key}: ${formatValues(start, end)} skipped`);
      else if (taker === "own") own += Number(length / BigInt(sizes.own));
      else others += length;
    }
    const open = openBlocks.filter((request) => request.blocks.some((each) => each.key === key));
    if (own > open.length && !isPartial) {
      found.push(
        `${key}: ${counted(own, "block")} of ${sizes.own} values allocated for this run and never returned, but ${counted(open.length, "call")} had an unknown outcome`,
      );
    }
  }
  const unknown =
    openBlocks.length === 0
      ? ""
      : `; ${counted(openBlocks.length, "call")} with an unknown outcome`;
  return finding(
    "sequences",
    found,
    `${counted(blocks.length, "call")} for values of ${counted(keys.size, "sequence")}, ${
      others === 0n
        ? "none twice, none skipped"
        : `none twice; ${counted(others, "value")} in between attributed to other runs of this command, no others skipped`
    }${unknown}`,
  );
}

/** Gaps are checked separately, because other runs cause some. */
function formatViolation(violation: SequenceViolation<BlocksTaken>): readonly string[] {
  switch (violation.type) {
    case "overlap": {
      const { key, earlier, later } = violation;
      return [
        `${key}: ${formatGrant(earlier, key)} and ${formatGrant(later, key)}: some values were granted twice`,
      ];
    }
    case "went-back": {
      const { key, earlier, later } = violation;
      if (!("call" in earlier && "call" in later)) return [];
      return [
        `${key}: ${formatGrant(later, key)} for a request sent after ${formatGrant(earlier, key)}`,
      ];
    }
    default:
      return [];
  }
}

function formatGrant({ call, blocks, answer }: BlocksTaken, key: string): string {
  const index = blocks.findIndex((each) => each.key === key);
  const start = answer?.starts[index] ?? 0n;
  return `${call.endpoint} granted ${formatValues(start, start + BigInt(blocks[index]?.count ?? 0))}`;
}

function formatValues(start: bigint, end: bigint): string {
  return end - start === 1n ? `${start}` : `${start} to ${end - 1n}`;
}

/**
 * Checks that batches are atomic. Every batch of every run allocates the same count from each of
 * its sequences, so the distances between those sequences must stay constant.
 */
export function verifyBatches({ blocks }: Facts, { calls }: History): Finding {
  const batches = blocks.filter(({ call }) => call.method === "getSeqBatch");
  const [sample] = batches;
  if (sample === undefined || batches.length < 2) {
    return withoutAnswers("batches", calls, ["getSeqBatch"]);
  }
  const expected = distances(sample);
  const changed = batches.find((each) => distances(each).some((far, at) => far !== expected[at]));
  const uneven =
    changed === undefined
      ? []
      : [
          `${BATCH_KEYS.join(", ")}: every batch allocates the same count from each, but their distances changed from ${expected.join(", ")} to ${distances(changed).join(", ")}: a batch was applied only partly`,
        ];
  const refused = calls.filter(
    ({ method, reply }) => method === "getSeqBatch" && reply.type === "status",
  ).length;
  return finding(
    "batches",
    uneven,
    `${counted(batches.length, "batch", "batches")} of ${BATCH_KEYS.length} blocks allocated atomically, ${refused} refused batches allocated nothing`,
  );
}

/** Returns the distance of each later block from the first. */
function distances({ answer }: BlocksTaken): readonly bigint[] {
  const [first = 0n, ...others] = answer?.starts ?? [];
  return others.map((start) => start - first);
}
