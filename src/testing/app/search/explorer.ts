/**
 * Chooses the commands of one sequence while it runs. Most random commands are refused, so the
 * explorer tries several on the current state, and keeps the one whose effect has been seen least.
 */
import { invariant } from "../../../lib/base/invariant.ts";
import type { Prng } from "../../../lib/base/prng.ts";
import type { Script, Trial, TryChoice } from "../check-case.ts";
import { hasChanged, type Outcome } from "../replicas.ts";
import type { Choice } from "./case.ts";
import type { Coverage } from "./coverage.ts";
import { JUMPS } from "./dates.ts";
import { type Feature, Observer } from "./features.ts";
import { chooseDraw, type Inputs, THEMES, themeOf } from "./inputs.ts";

/** What all sequences of one check share. */
export interface Search {
  readonly inputs: Inputs;
  readonly coverage: Coverage;
  /** Whether commands can be tried without being kept, and have a date. */
  readonly isDefined: boolean;
  /** Whether an outcome fails the check. */
  readonly isFault: (outcome: Outcome) => boolean;
}

/** The share of sequences that continue an earlier one. */
const CONTINUED_SHARE = 1 / 2;
const PREFIX_MAX = 80;
/** The most commands that a sequence adds to its prefix. */
const ADDED = { toNothing: 40, toPrefix: 20 };
/** A command that changes nothing counts as this many, so that a sequence at a dead end stops. */
const IDLE_LENGTH = 2;
/** How many commands a sequence tries for each one that it keeps. With one, it is purely random. */
const TRIALS = [1, 4, 8, 12] as const;
/** The number of trials after a prefix or a new feature, where further new ones are likeliest. */
const FRONTIER_TRIALS = 32;
/** The chance that a sequence omits each command, so that those which undo others are absent. */
const OMISSIONS = [0, 0, 1 / 4, 1 / 2] as const;
/** The chance that the clock jumps before a command. */
const JUMP_CHANCES = [0, 0, 1 / 16, 1 / 4] as const;
/** The jumps of one sequence, which keep its dates within a decade. */
const JUMPS_MAX = 8;
/** The share of commands that get the random numbers of an earlier one, as a retry would. */
const REPEATED_SHARE = 1 / 4;
/** A command that changes nothing is kept only if its features are this many times rarer. */
const IDLE_PENALTY = 16;

export class Explorer implements Script {
  readonly captureAt: number;
  readonly #search: Search;
  readonly #prng: Prng;
  readonly #prefix: readonly Choice[];
  readonly #commands: readonly string[];
  readonly #theme: number;
  readonly #trials: number;
  readonly #jumpChance: number;
  readonly #observer = new Observer();
  readonly #chosen: Choice[] = [];
  /** The number of commands that may still be added. */
  #left: number;
  #jumps = 0;
  #isAtFrontier = false;

  constructor(search: Search, prng: Prng) {
    this.#search = search;
    this.#prng = prng;
    const isContinued = prng.chance(CONTINUED_SHARE);
    this.#prefix = isContinued ? search.coverage.choosePrefix(prng, PREFIX_MAX) : [];
    const last = this.#prefix.at(-1);
    this.#left = last === undefined ? ADDED.toNothing : ADDED.toPrefix;
    this.#theme = last === undefined ? prng.below(THEMES) : themeOf(last.input.draw);
    this.captureAt = prng.below(this.#prefix.length + this.#left / 2);
    const omission = prng.pick(OMISSIONS);
    const some = search.inputs.commands.filter(() => !prng.chance(omission));
    this.#commands = some.length > 0 ? some : search.inputs.commands;
    this.#trials = prng.pick(TRIALS);
    this.#jumpChance = search.isDefined ? prng.pick(JUMP_CHANCES) : 0;
  }

  next(tryChoice: TryChoice): Trial | undefined {
    const index = this.#chosen.length;
    if (this.#left <= 0) return undefined;
    const replayed = this.#prefix[index];
    const { trial, features } =
      replayed === undefined ? this.#findBest(tryChoice) : this.#rate(tryChoice(replayed));
    const { coverage } = this.#search;
    this.#isAtFrontier = index === this.#prefix.length - 1 || coverage.countRarest(features) === 0;
    this.#chosen.push(trial.choice);
    const isIdle = this.#search.isDefined && !hasChanged(trial.outcome);
    if (replayed === undefined) this.#left -= isIdle ? IDLE_LENGTH : 1;
    if (trial.choice.jump !== undefined) this.#jumps += 1;
    coverage.add(features, this.#chosen);
    this.#observer.onCommitted(trial.step.command, trial.outcome);
    return trial;
  }

  #findBest(tryChoice: TryChoice): Rated {
    let best = this.#rate(tryChoice(this.#draw()));
    // A hand-written machine has already applied the command.
    if (!this.#search.isDefined) return best;
    const trials = this.#isAtFrontier ? FRONTIER_TRIALS : this.#trials;
    for (let count = 1; count < trials && best.cost > 1; count++) {
      const other = this.#rate(tryChoice(this.#draw()));
      if (other.cost < best.cost) best = other;
    }
    return best;
  }

  #rate(trial: Trial): Rated {
    const { step, outcome } = trial;
    const features = this.#observer.listFeatures(step.command, outcome);
    if (this.#search.isFault(outcome)) return { trial, features, cost: 0 };
    const count = this.#search.coverage.countRarest(features);
    return { trial, features, cost: 1 + count * (hasChanged(outcome) ? 1 : IDLE_PENALTY) };
  }

  #draw(): Choice {
    const prng = this.#prng;
    const command = this.#commands[prng.below(this.#commands.length)];
    invariant(command !== undefined, "a machine has a command");
    const earlier = prng.chance(REPEATED_SHARE)
      ? this.#chosen[prng.below(this.#chosen.length)]
      : undefined;
    const draw = earlier?.input.draw ?? chooseDraw(prng, this.#theme);
    const mayJump = this.#jumps < JUMPS_MAX && prng.chance(this.#jumpChance);
    const jump = mayJump ? prng.pick(JUMPS) : undefined;
    return { input: this.#search.inputs.generate(command, draw), jump };
  }
}

interface Rated {
  readonly trial: Trial;
  readonly features: readonly Feature[];
  /** The lowest is kept. It is 0 for a fault, and 1 for a new feature. */
  readonly cost: number;
}
