/** Initializes and lists many sequences, and lists claims, on a running server. */

import { messageOf } from "../../base/errors.ts";
import { EXIT, ExitError, usageError } from "../../base/exit-codes.ts";
import { keySize } from "../../client/arguments.ts";
import type { Claim, Sequence } from "../../gen/tsoracle/node/v1/node.ts";
import { Status, statusName } from "../../grpc/core/status.ts";
import type { SequenceLine } from "../../recovery/lists/lines.ts";
import { Progress } from "../io/progress.ts";
import type { LeaderCalls } from "./leader-calls.ts";

/** Sequences or claims in one request: the server's maximum. */
const PAGE = 1_000;
/** Calls in flight. */
const PARALLEL = 256;
/** Refused lines that an error names. */
const NAMED_MAX = 10;

export interface BatchResult {
  /** Sequences that this run set. */
  readonly set: number;
  /** Sequences that began where their lines say before this run. */
  readonly before: number;
}

/**
 * Sets the first values. Every line is checked before the first change. An interrupted run can be
 * repeated: a sequence that begins where its line says counts as done.
 * @throws ExitError with `EXIT.notApplied` or `EXIT.usage` if nothing was changed; with
 * `EXIT.unknown` if some sequences may have been set.
 */
export async function initSequences(
  calls: LeaderCalls,
  name: string,
  lines: readonly SequenceLine[],
): Promise<BatchResult> {
  const open = await checked(calls, name, lines);
  let set = 0;
  try {
    await inParallel("setting", open, async ({ line, key, next }) => {
      const reply = await calls.call("ensureSeq", { key, first: next });
      if (reply.type === "status") {
        // An attempt whose answer was lost may have set it, and a caller may have used it since.
        const found = await calls.call("peekSeq", { key });
        const isDone = found.type === "answer" && found.value.sequence?.first === next;
        if (!isDone) throw new Error(`${name} line ${line}: ${reply.details}`);
      }
      set += 1;
    });
  } catch (error) {
    throw new ExitError(
      EXIT.unknown,
      `${messageOf(error)}. ${set} or more of ${open.length} sequences were set: the same command, run again, goes on from there`,
    );
  }
  return { set, before: lines.length - open.length };
}

/**
 * The lines whose sequences must be set.
 * @throws ExitError if a line cannot be carried out.
 */
async function checked(
  calls: LeaderCalls,
  name: string,
  lines: readonly SequenceLine[],
): Promise<readonly SequenceLine[]> {
  const asked = await calls.value("status", {});
  const known =
    asked.sequences < lines.length
      ? await listedStates(calls, name, lines)
      : await statesOf(calls, name, lines);
  const refused = lines.flatMap(({ line, key, next }) => {
    const found = known.get(key);
    if (found === undefined || found.first === next || found.next === found.first) return [];
    return [
      `${name} line ${line}: ${JSON.stringify(key)} has granted [${found.first}, ${found.next}), so it cannot begin at ${next}`,
    ];
  });
  if (refused.length > 0) {
    const named = refused.slice(0, NAMED_MAX).join("\n");
    const others = refused.length > NAMED_MAX ? `\nand ${refused.length - NAMED_MAX} others` : "";
    throw new ExitError(
      EXIT.notApplied,
      `${named}${others}\n${refused.length} of ${lines.length} lines were refused, and nothing was changed`,
    );
  }
  const created = lines.filter(({ key }) => !known.has(key)).length;
  // Again: a follower answers this call, too, and its numbers may be old. The leader, which alone
  // answers the others, has been found by now.
  const { sequences, maxSequences } = await calls.value("status", {});
  // servers of the first release do not tell their limit
  if (maxSequences !== undefined && created > 0 && sequences + created > maxSequences) {
    throw new ExitError(
      EXIT.notApplied,
      `the file has ${created} new sequences, but there are ${sequences} of at most ${maxSequences} (--max-seq-keys) already. Nothing was changed`,
    );
  }
  return lines.filter(({ key, next }) => known.get(key)?.first !== next);
}

/** The sequences of these lines that exist. */
async function statesOf(
  calls: LeaderCalls,
  name: string,
  lines: readonly SequenceLine[],
): Promise<ReadonlyMap<string, Sequence>> {
  const known = new Map<string, Sequence>();
  await inParallel("checking", lines, async ({ line, key }) => {
    const reply = await calls.call("peekSeq", { key });
    if (reply.type === "answer" && reply.value.sequence !== undefined)
      known.set(key, reply.value.sequence);
    if (reply.type === "status" && reply.code !== Status.NOT_FOUND)
      throw usageError(
        `${name} line ${line}: ${JSON.stringify(key)}: ${reply.details} (${statusName(reply.code)}): the key has ${keySize(key)}. Nothing was changed`,
      );
  });
  return known;
}

/** As `statesOf`, from the list of all sequences: faster if the server has fewer than the file. */
async function listedStates(
  calls: LeaderCalls,
  name: string,
  lines: readonly SequenceLine[],
): Promise<ReadonlyMap<string, Sequence>> {
  const keys = new Set(lines.map(({ key }) => key));
  const known = new Map<string, Sequence>();
  for await (const page of listSequences(calls))
    for (const sequence of page) if (keys.has(sequence.key)) known.set(sequence.key, sequence);
  // servers limit the length of keys: if the longest one is accepted, all are
  const longest = lines.reduce((a, b) => (bytesOf(b.key) > bytesOf(a.key) ? b : a));
  await statesOf(calls, name, [longest]);
  return known;
}

const bytesOf = (key: string): number => Buffer.byteLength(key);

/**
 * Runs `work` for each line, several at a time, and shows the progress. After a failure it begins
 * nothing more.
 */
async function inParallel(
  label: string,
  lines: readonly SequenceLine[],
  work: (line: SequenceLine) => Promise<void>,
): Promise<void> {
  const left = lines.values();
  const progress = new Progress(label, "sequences");
  let done = 0;
  let failure: { readonly error: unknown } | undefined;
  const workers = Array.from({ length: PARALLEL }, async () => {
    for (const line of left) {
      if (failure !== undefined) return;
      try {
        await work(line);
        done += 1;
        progress.update(done, lines.length);
      } catch (error) {
        failure ??= { error };
      }
    }
  });
  await Promise.all(workers);
  progress.end();
  if (failure !== undefined) throw failure.error;
}

export interface ListOptions {
  /** Lists only the keys after this one. */
  readonly after?: string | undefined;
  readonly limit?: number | undefined;
}

/** Lists the sequences in the order of their keys. Asks for a page when the one before was used. */
export async function* listSequences(
  calls: LeaderCalls,
  { after = "", limit = Number.POSITIVE_INFINITY }: ListOptions = {},
): AsyncIterable<readonly Sequence[]> {
  let pageToken = after;
  for (let left = limit; left > 0; ) {
    const request = { pageSize: Math.min(left, PAGE), pageToken };
    const { sequences, nextPageToken } = await calls.value("listSeqs", request);
    yield sequences;
    left -= sequences.length;
    pageToken = nextPageToken;
    if (pageToken === "") return;
  }
}

interface ClaimQuery {
  readonly key: string;
  /** Lists only the claim that has this value. */
  readonly number?: bigint | undefined;
  /** Lists only the claims after this one. */
  readonly after?: string;
}

/** Lists the claims of a sequence in the order of their names. */
export async function* listClaims(
  calls: LeaderCalls,
  { key, number, after = "" }: ClaimQuery,
): AsyncIterable<readonly Claim[]> {
  let pageToken = after;
  do {
    const request = { key, number, pageSize: PAGE, pageToken };
    const { claims, nextPageToken } = await calls.value("listClaims", request);
    yield claims;
    pageToken = nextPageToken;
  } while (pageToken !== "");
}
