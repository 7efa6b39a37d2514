import { failpoint, failpointsArmed } from "../../base/failpoints.ts";
import type { ConsensusDriver, Submitted } from "../../oracle/driver.ts";
import type {
  ClaimAnswer,
  ClaimBlocksCommand,
  ClaimRequest,
} from "../../oracle/rules/claims/commands.ts";
import {
  type Asked,
  ClaimsTogether,
  eachOf,
  TogetherCommand,
} from "../../oracle/rules/claims/together.ts";
import type { ServerTimers } from "../../timers.ts";
import type { ActiveLeadership } from "../leader/gate.ts";
import { type EntrySize, inEntries } from "./entries.ts";

/** The requests of one call. */
export interface Waiting {
  readonly leadership: ActiveLeadership;
  readonly asked: Asked;
  /**
   * Where it is applied, the outcome has the answers to these requests alone. Must not throw: other
   * calls wait for the same command.
   */
  readonly settle: (submitted: Submitted) => void;
  readonly reject: (reason: unknown) => void;
}

/** Combines the calls that arrive in one turn of the event loop, as `SequenceBatcher` does. */
export class ClaimBatcher {
  readonly #driver: ConsensusDriver;
  readonly #timers: ServerTimers;
  #waiting: Waiting[] = [];

  constructor(driver: ConsensusDriver, timers: ServerTimers) {
    this.#driver = driver;
    this.#timers = timers;
  }

  submit(next: Waiting): void {
    if (this.#waiting.push(next) === 1) this.#timers.soon(() => this.#flush());
  }

  #flush(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    if (waiting.length === 1) return void this.#propose(waiting);
    const hasOtherLeader = (a: Waiting, b: Waiting): boolean => a.leadership !== b.leadership;
    for (const entry of inEntries(waiting, sizeOf, hasOtherLeader)) void this.#propose(entry);
  }

  async #propose(entry: readonly Waiting[]): Promise<void> {
    const [first] = entry;
    if (first === undefined) return;
    const { epoch, leaseClock } = first.leadership;
    try {
      if (failpointsArmed()) await failpoint("server/before-sequence");
      const command = commandOf(entry, { epoch, now: leaseClock.now() });
      const submitted = await this.#driver.submit(command);
      if (failpointsArmed()) await failpoint("server/after-sequence");
      if (entry.length === 1) return first.settle(submitted);
      const answers = answersIn(submitted);
      let from = 0;
      for (const { asked, settle } of entry) {
        const own = answers?.slice(from, from + asked.length);
        settle(own === undefined ? submitted : applied(own));
        from += asked.length;
      }
    } catch (error) {
      for (const { reject } of entry) reject(error);
    }
  }
}

function commandOf(
  entry: readonly Waiting[],
  { epoch, now }: Pick<ClaimBlocksCommand, "epoch" | "now">,
): ClaimBlocksCommand {
  const asked = (entry.length === 1 ? entry[0]?.asked : undefined) ?? joined(entry);
  return asked instanceof ClaimsTogether
    ? new TogetherCommand(asked, { epoch, now })
    : { type: "claim-blocks", epoch, now, requests: asked };
}

function joined(entry: readonly Waiting[]): Asked {
  const calls = entry.map(({ asked }) => asked);
  const areTogether = (all: typeof calls): all is ClaimsTogether[] =>
    all.every((asked) => asked instanceof ClaimsTogether);
  const claims = areTogether(calls) ? ClaimsTogether.joined(calls) : undefined;
  if (claims !== undefined) return claims;
  const requests: ClaimRequest[] = []; // `flatMap` takes longer than all else here
  for (const asked of calls) for (const request of eachOf(asked)) requests.push(request);
  return requests;
}

function answersIn(submitted: Submitted): readonly ClaimAnswer[] | undefined {
  return submitted.type === "applied" && submitted.outcome.type === "claimed"
    ? submitted.outcome.answers
    : undefined;
}

function applied(answers: readonly ClaimAnswer[]): Submitted {
  return { type: "applied", outcome: { type: "claimed", answers } };
}

function sizeOf({ asked }: Waiting): EntrySize {
  const { length } = asked;
  if (asked instanceof ClaimsTogether)
    return { requests: length, blocks: length, units: asked.octets };
  let [blocks, units] = [0, 0];
  for (const request of asked) {
    blocks += request.blocks.length;
    for (const { key } of request.blocks) units += key.length;
    if (request.type === "claim") units += request.name.length;
  }
  return { requests: length, blocks, units };
}
