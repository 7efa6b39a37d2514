/**
 * Encodes the `claim` of a TSO_OUTCOME_UNKNOWN error, with which a caller can recover the values of
 * a sequence request that got no response. It identifies the request and the caller's share of it.
 */
import { encodeUtf8 } from "../../lib/base/encoding/bytes.ts";
import { type AllocatedBlock, OracleError } from "../../lib/base/errors.ts";
import type { BlockRequest } from "../arguments.ts";

export interface LostRequest {
  /** The ID of the session in which the request was sent. */
  readonly session: number;
  readonly serial: number;
  readonly blocks: readonly BlockRequest[];
  /** The caller's share of the single block, if it was shared. Undefined means all blocks. */
  readonly part?: ValuesPart | undefined;
}

/** `count` values of a block, after the first `skip`. */
export interface ValuesPart {
  readonly skip: number;
  readonly count: number;
}

/** This prefix is reserved, so an application's claims cannot start with it. */
export const LOST_PREFIX = "tsoracle-lost:";

type Packed = [number, number, [string, number][], number?, number?];

export function textOf({ session, serial, blocks, part }: LostRequest): string {
  const packed: Packed = [session, serial, blocks.map(({ key, count }) => [key, count])];
  if (part !== undefined) packed.push(part.skip, part.count);
  return LOST_PREFIX + Buffer.from(encodeUtf8(JSON.stringify(packed))).toString("base64url");
}

/**
 * Decodes the `claim` of an error. Returns `undefined` for a claim chosen by the application.
 * @throws OracleError TSO_INVALID_ARGUMENT if the claim was truncated or modified.
 */
export function readLostRequest(text: unknown): LostRequest | undefined {
  if (typeof text !== "string" || !text.startsWith(LOST_PREFIX)) return undefined;
  const trimmed = text.trimEnd();
  try {
    const json = Buffer.from(trimmed.slice(LOST_PREFIX.length), "base64url").toString();
    const [session, serial, blocks, skip, count] = JSON.parse(json) as Packed;
    const request: LostRequest = {
      session,
      serial,
      blocks: blocks.map(([key, count]) => ({ key, count })),
      ...(skip !== undefined && count !== undefined && { part: { skip, count } }),
    };
    const areValid = [session, serial].every((each) => Number.isSafeInteger(each) && each > 0);
    if (areValid && textOf(request) === trimmed) return request;
  } catch {
    // The error is thrown below.
  }
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `the claim ${text.slice(0, 40)}... (${text.length} characters) was truncated or modified; pass error.claim unchanged`,
  );
}

/**
 * Adds the claim for `lost` to a TSO_OUTCOME_UNKNOWN error. Other errors are returned unchanged.
 */
export function withClaim(error: unknown, lost: LostRequest): unknown {
  if (!(error instanceof OracleError) || error.code !== "TSO_OUTCOME_UNKNOWN") return error;
  return new OracleError(error.code, error.detail, { cause: error.cause, claim: textOf(lost) });
}

/** Narrows the claim or the block of `error` to one caller's share of a shared block. */
export function narrowErrorToPart(error: unknown, part: ValuesPart): unknown {
  if (!(error instanceof OracleError)) return error;
  const { code, detail, blocks } = error;
  if (blocks !== undefined) {
    return new OracleError(code, detail, { blocks: narrowBlocksToPart(blocks, part) });
  }
  const lost = readLostRequest(error.claim);
  return lost === undefined ? error : withClaim(error, { ...lost, part });
}

export function narrowBlocksToPart<T extends AllocatedBlock>(
  blocks: readonly T[],
  { skip, count }: ValuesPart,
): T[] {
  return blocks.map((block) => ({ ...block, start: block.start + BigInt(skip), count }));
}

/** Returns the blocks that the caller originally requested. */
export function wantedBlocks({ blocks, part }: LostRequest): readonly BlockRequest[] {
  return part === undefined ? blocks : blocks.map(({ key }) => ({ key, count: part.count }));
}
