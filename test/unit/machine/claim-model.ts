/**
 * What the callers of commands with a claim need, for each call in the order of the log:
 *
 * - The repeat of a call that has taken effect receives its result, and changes nothing.
 * - Any other call behaves like a first one, however often it was refused before.
 */
import assert from "node:assert/strict";
import { decodeValue } from "../../../src/machine/encoding/values.ts";
import type { CallEffects, Round } from "../../../src/machine/round.ts";
import type { Reached } from "../../support/reached.ts";

export interface Claim {
  readonly name: number;
  /** Stands for the input. A claim is refused with another one. */
  readonly variant: number;
  readonly user: string | undefined;
}

interface Grant extends Claim {
  readonly position: number;
  readonly round: Round;
}

/** What a round's commands have run on, and what has limited them. */
export interface RoundContext {
  readonly round: Round;
  readonly pending: readonly Round[];
  readonly applied: ReadonlySet<Round>;
  readonly obstacle: string;
}

const REFUSALS = ["quota", "feed", "room", "stopped", "order"];
export const CLAIM_MARKS = [
  ...REFUSALS.map((cause) => `a success after a refusal: ${cause}`),
  ...["quota", "feed", "stopped"].map((cause) => `a repeat in a round with a refusal: ${cause}`),
  "a claim that is sent again in the round that has refused it",
  "a repeat whose first call is three rounds in flight away",
  "a repeat of a claim whose round was lost",
];

export class ClaimModel {
  readonly #reached: Reached;
  readonly #grants: Grant[] = [];
  readonly #refusals: (Claim & { readonly cause: string; readonly round: Round })[] = [];

  constructor(reached: Reached) {
    this.#reached = reached;
  }

  /** @returns whether a claim explains the call's result, so that no command has run */
  check(claim: Claim, effects: CallEffects, context: RoundContext): boolean {
    const { result, writes, numbers } = effects;
    const { round, pending, applied, obstacle } = context;
    const isSame = ({ name, user }: Claim) => name === claim.name && user === claim.user;
    const grants = this.#grants.filter(
      (grant) => applied.has(grant.round) || grant.round === round || pending.includes(grant.round),
    );
    // A user's call may repeat one from before there were access rules.
    const first =
      grants.findLast(isSame) ??
      grants.find(({ name, variant, user }) => {
        return name === claim.name && variant === claim.variant && user === undefined;
      });
    if (first === undefined) {
      this.#checkFirst(claim, effects, context);
      return false;
    }
    assert.deepEqual([writes.length, numbers], [0, []], "a claim takes effect once");
    const code = result.type === "failed" ? result.code : undefined;
    // The session has no room for the result, so the calling node reads it from the claim.
    if (obstacle === "room" && code === "TSO_OVERLOADED") return true;
    if (!isSame(first) || first.variant !== claim.variant) {
      assert.equal(code, "TSO_CLAIM_DIFFERS", "a claim is refused with another input");
      return true;
    }
    assert.equal(code, undefined, "no limit keeps a repeat from its result");
    assert.equal(readPosition(effects), first.position, "a repeat receives the first result");
    if (pending.slice(0, -2).includes(first.round)) {
      this.#reached.note("a repeat whose first call is three rounds in flight away");
    }
    const results = round.batches.flatMap(({ calls }) => calls.map((call) => call.result));
    if (results.some((each) => each.type === "failed" && findCause(each, obstacle) === obstacle)) {
      this.#reached.note(`a repeat in a round with a refusal: ${obstacle}`);
    }
    return true;
  }

  #checkFirst(claim: Claim, effects: CallEffects, context: RoundContext): void {
    const { result, writes } = effects;
    const { round, obstacle } = context;
    const isSame = ({ name, user }: Claim) => name === claim.name && user === claim.user;
    const refusals = this.#refusals.filter(isSame);
    if (refusals.some((each) => each.round === round && each.cause === "quota")) {
      this.#reached.note("a claim that is sent again in the round that has refused it");
    }
    if (result.type === "failed") {
      assert.notEqual(result.code, "TSO_CLAIM_DIFFERS", "a call without effect leaves no claim");
      this.#refusals.push({ ...claim, round, cause: findCause(result, obstacle) });
      return;
    }
    assert(writes.length > 0, "a call without effect leaves no claim, whose result another gets");
    for (const { cause } of refusals) this.#reached.note(`a success after a refusal: ${cause}`);
    if (this.#grants.some(isSame)) this.#reached.note("a repeat of a claim whose round was lost");
    this.#grants.push({ ...claim, round, position: readPosition(effects) });
  }
}

function findCause({ detail, code }: { detail: string; code: string }, obstacle: string): string {
  if (code === "TSO_CLAIM_DIFFERS") return "claim";
  return detail.includes("as ordered") ? "order" : obstacle;
}

function readPosition({ result }: CallEffects): number {
  assert(result.type === "returned");
  return Object(decodeValue(result.value)).position;
}
