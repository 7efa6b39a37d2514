/**
 * What is promised of sequences. Other runs of this command may take from the same ones at any
 * time, so a gap counts only if no other run can have made it.
 */

import { checkSequence, type SequenceViolation } from "../../checkers/sequences.ts";
import { counted } from "../../format.ts";
import { takerOf } from "./block-sizes.ts";
import type { BlocksTaken, Facts } from "./facts.ts";
import { BATCH_KEYS, type Finding, finding, type History } from "./history.ts";
import { withoutAnswers } from "./without-answers.ts";

/** No value of a sequence is granted twice, and none is skipped. */
export function judgeSequences(
  facts: Facts,
  { calls, blocks: sizes, isPartial }: History,
): Finding {
  const { blocks, openBlocks } = facts;
  if (blocks.length < 2) return withoutAnswers("sequences", calls, ["getSeq", "getSeqBatch"]);
  const first = new Map<string, bigint>();
  for (const { blocks: taken, answer } of blocks)
    taken.forEach(({ key }, index) => {
      const start = answer?.starts[index] ?? 0n;
      const lowest = first.get(key);
      if (lowest === undefined || start < lowest) first.set(key, start);
    });
  const { violations, keys } = checkSequence({ requests: blocks, first });
  const found = violations.flatMap(violationText);
  let others = 0n;
  for (const [key, { missing }] of keys) {
    /** Blocks of this run's size that no answer contains. */
    let own = 0;
    for (const { start, end } of missing) {
      const length = end - start;
      const taker = takerOf(length, sizes);
      if (taker === "none") found.push(`${key}: ${valuesText(start, end)} skipped`);
      else if (taker === "own") own += Number(length / BigInt(sizes.own));
      else others += length;
    }
    const open = openBlocks.filter((request) => request.blocks.some((each) => each.key === key));
    if (own > open.length && !isPartial)
      found.push(
        `${key}: ${counted(own, "block")} of ${sizes.own} values taken for this run and never answered, but ${counted(open.length, "call")} had an unknown outcome`,
      );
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
        : `none twice; ${counted(others, "value")} in between as other runs of this command take them, none else skipped`
    }${unknown}`,
  );
}

/** Gaps are judged apart: other runs leave some. */
function violationText(violation: SequenceViolation<BlocksTaken>): readonly string[] {
  switch (violation.type) {
    case "overlap": {
      const { key, earlier, later } = violation;
      return [`${key}: ${grantText(earlier, key)} and ${grantText(later, key)}: some values twice`];
    }
    case "went-back": {
      const { key, earlier, later } = violation;
      if (!("call" in earlier && "call" in later)) return [];
      return [`${key}: ${grantText(later, key)}, asked after ${grantText(earlier, key)}`];
    }
    default:
      return [];
  }
}

function grantText({ call, blocks, answer }: BlocksTaken, key: string): string {
  const index = blocks.findIndex((each) => each.key === key);
  const start = answer?.starts[index] ?? 0n;
  return `${call.endpoint} granted ${valuesText(start, start + BigInt(blocks[index]?.count ?? 0))}`;
}

function valuesText(start: bigint, end: bigint): string {
  return end - start === 1n ? `${start}` : `${start} to ${end - 1n}`;
}

/**
 * A batch takes all of its blocks at one instant, or none. Every batch of every run takes as many
 * values of each of its sequences, so these stay as far apart as they are.
 */
export function judgeBatches({ blocks }: Facts, { calls }: History): Finding {
  const batches = blocks.filter(({ call }) => call.method === "getSeqBatch");
  const [sample] = batches;
  if (sample === undefined || batches.length < 2)
    return withoutAnswers("batches", calls, ["getSeqBatch"]);
  const expected = distances(sample);
  const changed = batches.find((each) => distances(each).some((far, at) => far !== expected[at]));
  const uneven =
    changed === undefined
      ? []
      : [
          `${BATCH_KEYS.join(", ")}: each batch takes as many values of each, but their distances changed from ${expected.join(", ")} to ${distances(changed).join(", ")}: one took a part of its blocks`,
        ];
  const refused = calls.filter(
    ({ method, reply }) => method === "getSeqBatch" && reply.type === "status",
  ).length;
  return finding(
    "batches",
    uneven,
    `${counted(batches.length, "batch", "batches")} of ${BATCH_KEYS.length} blocks taken whole, ${refused} refused ones took nothing`,
  );
}

/** How far the blocks after the first are from it. */
function distances({ answer }: BlocksTaken): readonly bigint[] {
  const [first = 0n, ...others] = answer?.starts ?? [];
  return others.map((start) => start - first);
}
