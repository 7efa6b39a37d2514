/**
 * Format 4: claims that came together, as a command, as its outcome, and as a change in a journal.
 * Each means what it means in format 3, but has the block once, and of each name what differs from
 * the one before. Every node receives, checks and stores each of these octets, and that is most of
 * what a claim costs. Format 5 has their dates, too. Names beyond ASCII have format 6, because a
 * release without it takes them for malformed and would skip the entry. So 4 and 5 refuse them.
 */

import { viewOf } from "../../../base/encoding/octets.ts";
import {
  epochShape,
  longBytes,
  optional,
  record,
  type Shape,
  text,
  u64,
  union,
  whole,
} from "../../../base/encoding/shape.ts";
import { U64_MAX } from "../../../base/encoding/u64.ts";
import { copyUtf8 } from "../../../base/encoding/utf8.ts";
import { OracleError } from "../../../base/errors.ts";
import { physicalMs, requestedMs } from "../shared-shapes.ts";
import type { ClaimBlocksCommand } from "./commands.ts";
import { decodeDates, encodeDates } from "./dates.ts";
import { NAME_MAX, Names } from "./names.ts";
import { AllGranted, AllTaken, ClaimsTogether, TogetherCommand } from "./together.ts";

/** Of one command. Two octets may stand for a whole name, so this bounds the memory for them. */
const CLAIMS_MAX = 8_192;
/** Names that would lose less of their octets stay whole: a reader then need not copy them. */
const SAVED_PART_MIN = 1 / 16;

interface Together extends Omit<ClaimBlocksCommand, "requests"> {
  readonly key: string;
  readonly count: number;
  /**
   * For each name: how many octets it begins with that the one before begins with, how many follow,
   * and those.
   */
  readonly names: Uint8Array;
  /** Not in format 4. */
  readonly dates?: Uint8Array | undefined;
}

type Listed = Pick<Together, "key" | "count" | "names" | "dates">;

/** What the names of a format may be. */
type Alphabet = "ASCII" | "UTF-8";

const count = whole(0xffff_ffff);

const COMMAND = {
  epoch: optional(epochShape),
  now: optional(requestedMs),
  key: text,
  count,
  names: longBytes,
};

export const togetherCommandShape = commandShapeOf(15, record(COMMAND), "ASCII");
export const datedCommandShape = commandShapeOf(
  16,
  record({ ...COMMAND, dates: longBytes }),
  "ASCII",
);
export const utf8CommandShape = commandShapeOf(
  17,
  record({ ...COMMAND, dates: optional(longBytes) }),
  "UTF-8",
);

function commandShapeOf(
  tag: number,
  fields: Shape<Omit<Together, "type">>,
  alphabet: Alphabet,
): Shape<TogetherCommand> {
  const command = union<Together, "type">("type", { "claim-blocks": [tag, fields] });
  return {
    write: ({ type, epoch, now, claims }) => {
      const [block] = claims.blocks;
      if (block === undefined || claims.blocks.length > 1) throw unfit("ask for one block");
      const { key, count } = block;
      const dates = claims.dates && encodeDates(claims.dates);
      return command.write({ type, epoch, now, key, count, names: shortened(claims), dates });
    },
    read: (raw) => {
      const together = command.read(raw);
      return new TogetherCommand(expanded(together, alphabet), together);
    },
  };
}

const outcome = union<Omit<AllGranted, "answers">, "type">("type", {
  claimed: [17, record({ first: u64, count, length: whole(CLAIMS_MAX) })],
});

export const togetherOutcomeShape: Shape<AllGranted> = {
  write: outcome.write,
  read: (raw) => grantedOf(outcome.read(raw)),
};

interface Taken extends Listed {
  readonly type: "claims";
  readonly first: bigint;
  readonly atMs: number;
}

/** No change of an earlier format has these numbers. */
export const TOGETHER_TAG = 16;
export const DATED_TAG = 17;
export const UTF8_TAG = 18;

const CHANGE = { key: text, first: u64, count, atMs: physicalMs, names: longBytes };

export const togetherChangeShape = changeShapeOf(TOGETHER_TAG, record(CHANGE), "ASCII");
export const datedChangeShape = changeShapeOf(
  DATED_TAG,
  record({ ...CHANGE, dates: longBytes }),
  "ASCII",
);
export const utf8ChangeShape = changeShapeOf(
  UTF8_TAG,
  record({ ...CHANGE, dates: optional(longBytes) }),
  "UTF-8",
);

function changeShapeOf(
  tag: number,
  fields: Shape<Omit<Taken, "type">>,
  alphabet: Alphabet,
): Shape<AllTaken> {
  const change = union<Taken, "type">("type", { claims: [tag, fields] });
  return {
    write: ({ type, key, granted: { first, count }, atMs, claims }) => {
      const dates = claims.dates && encodeDates(claims.dates);
      return change.write({ type, key, first, count, atMs, names: shortened(claims), dates });
    },
    read: (raw) => {
      const taken = change.read(raw);
      const { key, first, count, atMs } = taken;
      const claims = expanded(taken, alphabet);
      return new AllTaken(key, claims, grantedOf({ first, count, length: claims.length }), atMs);
    },
  };
}

function grantedOf({ first, count, length }: Omit<AllGranted, "type" | "answers">): AllGranted {
  if (first + BigInt(count * length) > U64_MAX) throw unfit("have values below 2^64 - 1");
  return new AllGranted(first, count, length);
}

function shortened(claims: ClaimsTogether): Uint8Array {
  checkNumber(claims.length);
  const shared = new Array<number>(claims.length);
  let [length, saved] = [0, 0];
  for (let index = 0; index < claims.length; index++) {
    const octets = index === 0 ? 0 : claims.sharedOctets(index - 1, index);
    shared[index] = octets;
    length += 2 + checkedLength(claims.lengthOf(index));
    saved += octets;
  }
  const areWhole = saved < SAVED_PART_MIN * length;
  const names = new Uint8Array(areWhole ? length : length - saved);
  const view = viewOf(names);
  for (let index = 0, at = 0; at < names.length; index++) {
    const skipped = areWhole ? 0 : (shared[index] as number);
    names[at] = skipped;
    names[at + 1] = claims.lengthOf(index) - skipped;
    at = claims.copyName(index, view, at + 2, skipped);
  }
  return names;
}

function expanded({ key, count, names, dates }: Listed, alphabet: Alphabet): ClaimsTogether {
  const { claims, octets: wholeOctets } = sizeOf(names);
  const areWhole = wholeOctets + 2 * claims === names.length;
  const octets = areWhole ? names : new Uint8Array(wholeOctets);
  const [source, target] = [viewOf(names), viewOf(octets)];
  const places = new Names(claims);
  for (let index = 0, at = 0, from = 0, end = 0; index < claims; index++) {
    const shared = names[at] as number;
    const rest = names[at + 1] as number;
    if (areWhole) from = at + 2;
    else {
      copyUtf8(target, from, shared, target, end);
      copyUtf8(source, at + 2, rest, target, end + shared);
      from = end;
    }
    end = from + shared + rest;
    if (!places.set(index, target, from, end)) throw unfit(`are ${alphabet}`);
    at += 2 + rest;
  }
  if (alphabet === "ASCII" && !places.areAscii) throw unfit("are ASCII");
  return new ClaimsTogether([{ key, count }], octets, places, dates && decodeDates(dates, claims));
}

/** How many names there are, and how many octets they have when they are whole. */
function sizeOf(names: Uint8Array): { readonly claims: number; readonly octets: number } {
  let [claims, octets] = [0, 0];
  for (let at = 0, before = 0; at < names.length; ) {
    const shared = names[at] as number;
    const rest = names[at + 1] ?? 0;
    at += 2 + rest;
    if (shared > before || at > names.length) throw unfit("have whole names");
    before = checkedLength(shared + rest);
    octets += before;
    claims += 1;
  }
  checkNumber(claims);
  return { claims, octets };
}

function checkNumber(claims: number): void {
  if (claims < 1 || claims > CLAIMS_MAX) throw unfit(`are 1 to ${CLAIMS_MAX}, not ${claims}`);
}

function checkedLength(octets: number): number {
  if (octets > NAME_MAX) throw unfit(`have at most ${NAME_MAX} octets, not ${octets}`);
  return octets;
}

function unfit(rule: string): OracleError {
  return new OracleError("TSO_WRONG_FORMAT", `claims that came together ${rule}`);
}
