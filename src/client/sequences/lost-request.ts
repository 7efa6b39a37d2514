/**
 * The text with which a caller finds out what became of a request for values that got no answer. It
 * names the request, and the caller's part of it.
 */
import { encodeUtf8 } from "../../base/encoding/bytes.ts";
import { OracleError } from "../../base/errors.ts";
import type { BlockRequest } from "../arguments.ts";

export interface LostRequest {
  /** Of the session in which it was sent. */
  readonly session: number;
  readonly serial: number;
  readonly blocks: readonly BlockRequest[];
  /** What the caller wanted: all blocks, or some values of the only one, which it shared. */
  readonly part?: ValuesPart | undefined;
}

/** `count` values of a block, after the first `skip`. */
export interface ValuesPart {
  readonly skip: number;
  readonly count: number;
}

/** No claim of an application's own can begin like this. */
const PREFIX = "tsoracle-lost:";

type Packed = [number, number, [string, number][], number?, number?];

export function textOf({ session, serial, blocks, part }: LostRequest): string {
  const packed: Packed = [session, serial, blocks.map(({ key, count }) => [key, count])];
  if (part !== undefined) packed.push(part.skip, part.count);
  return PREFIX + Buffer.from(encodeUtf8(JSON.stringify(packed))).toString("base64url");
}

/**
 * `undefined` where the text is an application's own claim.
 * @throws OracleError TSO_INVALID_ARGUMENT where it was cut off or changed.
 */
export function readLostRequest(text: unknown): LostRequest | undefined {
  if (typeof text !== "string" || !text.startsWith(PREFIX)) return undefined;
  const trimmed = text.trimEnd();
  try {
    const json = Buffer.from(trimmed.slice(PREFIX.length), "base64url").toString();
    const [session, serial, blocks, skip, count] = JSON.parse(json) as Packed;
    const request: LostRequest = {
      session,
      serial,
      blocks: blocks.map(([key, count]) => ({ key, count })),
      ...(skip !== undefined && count !== undefined && { part: { skip, count } }),
    };
    const areWhole = [session, serial].every((each) => Number.isSafeInteger(each) && each > 0);
    if (areWhole && textOf(request) === trimmed) return request;
  } catch {
    // refused below
  }
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `the claim ${text.slice(0, 40)}... of ${text.length} characters was cut off or changed`,
  );
}

/** `error`, with the text where the outcome of the request is unknown. */
export function withClaim(error: unknown, lost: LostRequest): unknown {
  if (!(error instanceof OracleError) || error.code !== "TSO_OUTCOME_UNKNOWN") return error;
  return new OracleError(error.code, error.detail, { cause: error.cause, claim: textOf(lost) });
}

/** `error` for one of the callers that shared a request for a block. */
export function forPart(error: unknown, part: ValuesPart): unknown {
  if (!(error instanceof OracleError) || error.claim === undefined) return error;
  const lost = readLostRequest(error.claim);
  return lost === undefined ? error : withClaim(error, { ...lost, part });
}

/** What the caller asked for. */
export function wantedBlocks({ blocks, part }: LostRequest): readonly BlockRequest[] {
  return part === undefined ? blocks : blocks.map(({ key }) => ({ key, count: part.count }));
}
