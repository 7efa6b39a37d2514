/**
 * Refuses requests with a new key or a new claim that looks accidental, or for a sequence that
 * belongs to commands, before they are submitted. The replicated rules must check none of these,
 * because stored logs and leaders of other releases have such requests.
 */

import type { ConsensusDriver } from "../../oracle/driver.ts";
import type { SequenceGroup } from "../../oracle/rules/blocks.ts";
import { quoteKey } from "../../oracle/rules/look-alikes.ts";
import {
  describeKeyProblem,
  findKeyProblem,
  findNewClaimProblem,
} from "../../oracle/rules/new-keys.ts";
import { validateGroup } from "../../oracle/rules/sequence.ts";
import type { User } from "../access/user.ts";
import type { Gate } from "../leader/gate.ts";
import { type Answer, ok } from "../shared/answer.ts";
import type { KeyReserver } from "../shared/options.ts";
import type { Commands } from "./commands.ts";

export interface KeyRulesParts {
  readonly gate: Gate;
  readonly driver: ConsensusDriver;
  readonly commands: Commands;
  readonly reservers: readonly KeyReserver[];
  /** Submits the requests that are waiting for their batch. */
  readonly flush: () => void;
}

interface KeyedRequest {
  readonly blocks: SequenceGroup;
  /** The request's claim, if it has one. */
  readonly name?: string | undefined;
}

export class KeyRules {
  readonly #parts: KeyRulesParts;

  constructor(parts: KeyRulesParts) {
    this.#parts = parts;
    // A request that has passed the check must precede the first command, or it would leave a gap.
    for (const reserver of parts.reservers) reserver.watchReservations(parts.flush);
  }

  get hasReservers(): boolean {
    return this.#parts.reservers.length > 0;
  }

  /** Whether the applied state gives a reason to refuse. Only such a request needs `findRefusals`. */
  isDoubtful(blocks: SequenceGroup, claim?: string): boolean {
    const view = this.#parts.driver.view();
    const hasProblem =
      blocks.some(({ key }) => findKeyProblem(view, key) ?? this.#findReservation(key)) ||
      this.#findClaimProblem(blocks, claim) !== undefined;
    // A stored claim takes no new number, so its retries are answered.
    if (!hasProblem || (claim !== undefined && this.#isStored(blocks, claim))) return false;
    // An invalid request receives its usual refusal.
    return view.limits === undefined || validateGroup(view.limits, blocks) === undefined;
  }

  /**
   * Returns the message for each request that must be refused. It first waits for all earlier
   * requests, because one of them may be creating the key or storing the claim.
   */
  async findRefusals(
    requests: readonly KeyedRequest[],
    user: User,
  ): Promise<Answer<readonly (string | undefined)[]>> {
    const { gate, commands, flush } = this.#parts;
    const { leadership } = gate;
    if (leadership === undefined) return gate.createRefusal();
    const doubtful = requests.filter(({ blocks, name }) => this.isDoubtful(blocks, name));
    flush();
    const failure = await commands.drain(
      leadership,
      doubtful.flatMap(({ blocks }) => blocks.map(({ key }) => `sequence ${key}`)),
    );
    return failure ?? ok(requests.map((request) => this.#describeRefusal(request, user)));
  }

  #describeRefusal({ blocks, name }: KeyedRequest, user: User): string | undefined {
    if (!this.isDoubtful(blocks, name)) return undefined;
    const view = this.#parts.driver.view();
    for (const { key } of blocks) {
      const reservation = this.#findReservation(key);
      if (reservation !== undefined) return reservation;
      const problem = findKeyProblem(view, key);
      if (problem === undefined) continue;
      const isHidden = problem.reason === "look-alike" && !user.mayRead(problem.existing ?? "");
      return describeKeyProblem(isHidden ? { ...problem, existing: undefined } : problem);
    }
    return this.#findClaimProblem(blocks, name);
  }

  #findClaimProblem(blocks: SequenceGroup, claim: string | undefined): string | undefined {
    if (claim === undefined) return undefined;
    // Earlier releases stored such claims, and their callers are now told to remove the line end.
    if (!this.#isStored(blocks, `${claim}\r`)) return findNewClaimProblem(claim);
    return `the claim ${quoteKey(claim)} is stored with a carriage return at its end, so it would take a second number. Add that character to get the first one`;
  }

  #isStored(blocks: SequenceGroup, claim: string): boolean {
    const { claims } = this.#parts.driver.view();
    return blocks.some(({ key }) => claims?.claim(key, claim) !== undefined);
  }

  #findReservation(key: string): string | undefined {
    for (const reserver of this.#parts.reservers) {
      const message = reserver.findReservation(key);
      if (message !== undefined) return message;
    }
    return undefined;
  }
}
