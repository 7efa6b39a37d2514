/**
 * Refuses requests for a new key that looks accidental, or for a sequence that belongs to commands,
 * before they are submitted. The replicated rules must check neither, because stored logs and
 * leaders of other releases have such requests.
 */

import type { ConsensusDriver } from "../../oracle/driver.ts";
import type { SequenceGroup } from "../../oracle/rules/blocks.ts";
import { describeKeyProblem, findKeyProblem } from "../../oracle/rules/new-keys.ts";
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
    for (const { key } of blocks) {
      if ((findKeyProblem(view, key) ?? this.#findReservation(key)) === undefined) continue;
      // A stored claim takes no new number, so its retries are answered.
      if (claim !== undefined && blocks.some((each) => view.claims?.claim(each.key, claim))) {
        return false;
      }
      // An invalid request receives its usual refusal.
      return view.limits === undefined || validateGroup(view.limits, blocks) === undefined;
    }
    return false;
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
    return undefined;
  }

  #findReservation(key: string): string | undefined {
    for (const reserver of this.#parts.reservers) {
      const message = reserver.findReservation(key);
      if (message !== undefined) return message;
    }
    return undefined;
  }
}
