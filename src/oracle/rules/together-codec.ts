/**
 * Format 4: claims that came together, as a command, as its outcome, and as a change in a journal.
 * Each means what it means in format 3, but has the block once, and of each name what differs from
 * the one before. Every node receives, checks and stores each of these octets, and that is most of
 * what a claim costs.
 */
import { OracleError } from "../../base/errors.ts";
import { hashOfAscii } from "../../base/hash.ts";
import { copyAscii, viewOf } from "../../base/octets.ts";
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
} from "../../base/shape.ts";
import { U64_MAX } from "../../base/u64.ts";
import {
  AllGranted,
  AllTaken,
  AsciiClaims,
  AsciiClaimsCommand,
  NAME_MAX,
  type Names,
} from "./ascii-claims.ts";
import type { ClaimBlocksCommand } from "./claim-command.ts";
import { physicalMs, requestedMs } from "./shared-shapes.ts";

/** Of one command. Two octets may stand for a whole name, so this bounds the memory for them. */
const CLAIMS_MAX = 8_192;

interface Together extends Omit<ClaimBlocksCommand, "requests"> {
  readonly key: string;
  readonly count: number;
  /**
   * For each name: how many octets it begins with that the one before begins with, how many follow,
   * and those.
   */
  readonly names: Uint8Array;
}

const count = whole(0xffff_ffff);

const command = union<Together, "type">("type", {
  "claim-blocks": [
    15,
    record({
      epoch: optional(epochShape),
      now: optional(requestedMs),
      key: text,
      count,
      names: longBytes,
    }),
  ],
});

export const togetherCommandShape: Shape<AsciiClaimsCommand> = {
  write: ({ type, epoch, now, claims }) => {
    const [block] = claims.blocks;
    if (block === undefined || claims.blocks.length > 1) throw unfit("ask for one block");
    const { key, count } = block;
    return command.write({ type, epoch, now, key, count, names: shortened(claims) });
  },
  read: (raw) => {
    const { epoch, now, key, count, names } = command.read(raw);
    return new AsciiClaimsCommand(expanded({ key, count, names }), { epoch, now });
  },
};

const outcome = union<Omit<AllGranted, "answers">, "type">("type", {
  claimed: [17, record({ first: u64, count, length: whole(CLAIMS_MAX) })],
});

export const togetherOutcomeShape: Shape<AllGranted> = {
  write: outcome.write,
  read: (raw) => grantedOf(outcome.read(raw)),
};

interface Taken extends Pick<Together, "key" | "count" | "names"> {
  readonly type: "claims";
  readonly first: bigint;
  readonly atMs: number;
}

/** No change of an earlier format has this number. */
export const TOGETHER_TAG = 16;

const change = union<Taken, "type">("type", {
  claims: [
    TOGETHER_TAG,
    record({ key: text, first: u64, count, atMs: physicalMs, names: longBytes }),
  ],
});

export const togetherChangeShape: Shape<AllTaken> = {
  write: ({ type, key, granted: { first, count }, atMs, claims }) =>
    change.write({ type, key, first, count, atMs, names: shortened(claims) }),
  read: (raw) => {
    const { key, first, count, atMs, names } = change.read(raw);
    const claims = expanded({ key, count, names });
    return new AllTaken(key, claims, grantedOf({ first, count, length: claims.length }), atMs);
  },
};

function grantedOf({ first, count, length }: Omit<AllGranted, "type" | "answers">): AllGranted {
  if (first + BigInt(count * length) > U64_MAX) throw unfit("have values below 2^64 - 1");
  return new AllGranted(first, count, length);
}

function shortened(claims: AsciiClaims): Uint8Array {
  checkNumber(claims.length);
  let length = 0;
  const shared = claims.hashes.map((_, index) => {
    const octets = index === 0 ? 0 : claims.sharedOctets(index - 1, index);
    length += 2 + checkedLength(claims.lengthOf(index)) - octets;
    return octets;
  });
  const names = new Uint8Array(length);
  const view = viewOf(names);
  for (let index = 0, at = 0; at < length; index++) {
    const skipped = shared[index] as number;
    names[at] = skipped;
    names[at + 1] = claims.lengthOf(index) - skipped;
    at = claims.copyName(index, view, at + 2, skipped);
  }
  return names;
}

function expanded({ key, count, names }: Pick<Together, "key" | "count" | "names">): AsciiClaims {
  const { from, end } = placesOf(names);
  const octets = new Uint8Array(end.at(-1) ?? 0);
  const [source, target] = [viewOf(names), viewOf(octets)];
  const hashes: number[] = [];
  for (let index = 0, at = 0, before = 0; at < names.length; index++) {
    const [shared, rest, own] = [
      names[at] as number,
      names[at + 1] as number,
      from[index] as number,
    ];
    copyAscii(target, before, shared, target, own);
    copyAscii(source, at + 2, rest, target, own + shared);
    const hash = hashOfAscii(target, own, own + shared + rest);
    if (hash === undefined) throw unfit("are ASCII");
    hashes.push(hash);
    before = own;
    at += 2 + rest;
  }
  return new AsciiClaims([{ key, count }], octets, { from, end, hashes });
}

/** Where the whole names are, one after the other. */
function placesOf(names: Uint8Array): Omit<Names, "hashes"> {
  const from: number[] = [];
  const end: number[] = [];
  for (let at = 0, next = 0, before = 0; at < names.length; ) {
    const [shared, rest] = [names[at] as number, names[at + 1] ?? 0];
    at += 2 + rest;
    if (shared > before || at > names.length) throw unfit("have whole names");
    before = checkedLength(shared + rest);
    checkNumber(from.push(next));
    next += before;
    end.push(next);
  }
  checkNumber(from.length);
  return { from, end };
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
