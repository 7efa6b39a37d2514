/** Applies the rule for new sequence keys to requests, before they are submitted. */

import type { ConsensusDriver } from "../../oracle/driver.ts";
import type { SequenceGroup } from "../../oracle/rules/blocks.ts";
import { describeKeyProblem, findKeyProblem } from "../../oracle/rules/new-keys.ts";
import { validateGroup } from "../../oracle/rules/sequence.ts";
import type { User } from "../access/user.ts";
import type { Gate } from "../leader/gate.ts";
import { type Answer, ok } from "../shared/answer.ts";
import type { Commands } from "./commands.ts";

export interface NewKeysParts {
  readonly gate: Gate;
  readonly driver: ConsensusDriver;
  readonly commands: Commands;
  /** Submits the requests that are waiting for their batch. */
  readonly flush: () => void;
}

export class NewKeys {
  readonly #parts: NewKeysParts;

  constructor(parts: NewKeysParts) {
    this.#parts = parts;
  }

  /** Whether the applied state gives a reason to refuse. Only such a request needs `findRefusals`. */
  isDoubtful(group: SequenceGroup): boolean {
    const view = this.#parts.driver.view();
    for (const { key } of group) {
      if (findKeyProblem(view, key) === undefined) continue;
      // An invalid request receives its usual refusal.
      return view.limits === undefined || validateGroup(view.limits, group) === undefined;
    }
    return false;
  }

  /**
   * Returns the message for each group that must be refused. It first waits for all earlier
   * requests, because one of them may be creating the key.
   */
  async findRefusals(
    groups: readonly SequenceGroup[],
    user: User,
  ): Promise<Answer<readonly (string | undefined)[]>> {
    const { gate, commands, flush } = this.#parts;
    const { leadership } = gate;
    if (leadership === undefined) return gate.createRefusal();
    const doubtful = groups.filter((group) => this.isDoubtful(group)).flat();
    flush();
    const failure = await commands.drain(
      leadership,
      doubtful.map(({ key }) => `sequence ${key}`),
    );
    return failure ?? ok(groups.map((group) => this.#describeRefusal(group, user)));
  }

  #describeRefusal(group: SequenceGroup, user: User): string | undefined {
    if (!this.isDoubtful(group)) return undefined;
    const view = this.#parts.driver.view();
    for (const { key } of group) {
      const problem = findKeyProblem(view, key);
      if (problem === undefined) continue;
      const isHidden = problem.reason === "look-alike" && !user.mayRead(problem.existing ?? "");
      return describeKeyProblem(isHidden ? { ...problem, existing: undefined } : problem);
    }
    return undefined;
  }
}
