/** Describes the outcome of `checkFailovers`. */
import { messageOf } from "../../../lib/base/errors.ts";
import { isException } from "./caller.ts";
import type { History } from "./history.ts";

/** What the cases of {@link checkFailovers} did. Low counts mean that the check was weak. */
export interface FailoverReport<Command extends PropertyKey = string> {
  readonly cases: number;
  /** Each call counts once, however often it was sent. */
  readonly calls: number;
  /** The calls that were sent again after an unknown outcome. */
  readonly repeatedCalls: number;
  /** The rounds that ended with another leader. */
  readonly failovers: number;
  /** The final answers to the calls of each command. */
  readonly commands: {
    readonly [Name in Command]: {
      readonly returned: number;
      /** The command refused the call, or its input was invalid. */
      readonly refused: number;
      /** The command threw anything but a refusal, which only `strict: false` allows. */
      readonly threw: number;
    };
  };
}

interface Counts {
  returned: number;
  refused: number;
  threw: number;
}

/** The length up to which a message shows an event in full. */
const EVENT_LENGTH_MAX = 240;

/** Counts what the passed cases did, without keeping their histories. */
export class Tally {
  readonly #totals = { cases: 0, calls: 0, repeatedCalls: 0, failovers: 0 };
  readonly #commands: ReadonlyMap<string, Counts>;
  /** The last rejection of each command that has not succeeded yet. */
  readonly #unproven: Map<string, string | undefined>;

  constructor(commands: readonly string[]) {
    this.#commands = new Map(commands.map((name) => [name, { returned: 0, refused: 0, threw: 0 }]));
    this.#unproven = new Map(commands.map((name) => [name, undefined]));
  }

  get report(): FailoverReport {
    return { ...this.#totals, commands: Object.fromEntries(this.#commands) };
  }

  get hasUnproven(): boolean {
    return this.#unproven.size > 0;
  }

  add({ calls, failovers }: History): void {
    this.#totals.cases += 1;
    this.#totals.calls += calls.length;
    this.#totals.repeatedCalls += calls.filter((call) => call.wasRepeated).length;
    this.#totals.failovers += failovers;
    for (const [name, counts] of this.#commands) {
      for (const { error } of calls.filter(({ command }) => command === name)) {
        if (error === undefined) {
          counts.returned += 1;
          this.#unproven.delete(name);
        } else {
          counts[isException(error) ? "threw" : "refused"] += 1;
          if (this.#unproven.has(name)) this.#unproven.set(name, error.message);
        }
      }
    }
  }

  /** @throws Error if a command never succeeded, because the cases prove nothing about it */
  checkProven(seed: number): void {
    for (const [name, rejection] of this.#unproven) {
      const reason =
        rejection === undefined ? "it was never called" : `its last error was ${rejection}`;
      throw new Error(
        `Command ${name} never succeeded, so it was not checked: ${reason}.\nRaise runs, or let commands.${name} draw its input from earlier calls. The check had { seed: ${seed}, runs: ${this.#totals.cases} }.`,
      );
    }
  }
}

export interface Failure {
  readonly error: unknown;
  readonly history: History;
}

export function createFailureError({ error, history }: Failure, seed: number, path: string): Error {
  const lines = [
    messageOf(error),
    "",
    ...history.events.map(shorten),
    "",
    `To repeat this, pass { seed: ${seed}, path: "${path}" } to checkFailovers.`,
  ];
  return new Error(lines.join("\n"), { cause: Object(error).cause });
}

function shorten(line: string): string {
  return line.length > EVENT_LENGTH_MAX ? `${line.slice(0, EVENT_LENGTH_MAX)}...` : line;
}
