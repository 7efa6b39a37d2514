/** Runs the generated cases until one fails, or replays one. */
import * as fc from "fast-check";
import { Case, History } from "./case.mts";
import { generatePlans, type Plan } from "./plans.mts";
import { keepOnly, listIds, shrink } from "./shrink.mts";
import type { Subject } from "./subject.mts";

export interface SearchOptions {
  readonly seed: number;
  readonly runs: number;
  readonly shrinkSeconds: number;
}

export interface Success {
  readonly status: "passed";
  readonly histories: readonly History[];
}

export interface Failure {
  readonly status: "failed";
  readonly error: unknown;
  readonly history: History;
  /** The number of the case, and the IDs of its calls and faults, separated by commas. */
  readonly selection: string;
}

/** Runs the cases of a seed, and shrinks the first one that fails. */
export async function search(subject: Subject, options: SearchOptions): Promise<Success | Failure> {
  const { seed, runs, shrinkSeconds } = options;
  const histories: History[] = [];
  const plans = await drawPlans(subject, seed, runs);
  for (const [index, plan] of plans.entries()) {
    const outcome = await runPlan(subject, index + 1, keepOnly(plan, listIds(plan)));
    if (outcome.status === "passed") {
      histories.push(...outcome.histories);
      continue;
    }
    console.error(`Case ${index + 1} failed. Shrinking for up to ${shrinkSeconds} s.`);
    let smallest = outcome;
    const fails = async (smaller: Plan) => {
      const tried = await runPlan(subject, index + 1, smaller);
      if (tried.status === "failed") smallest = tried;
      return tried.status === "failed";
    };
    await shrink(plan, fails, shrinkSeconds);
    return smallest;
  }
  return { status: "passed", histories };
}

/** Runs only the case that a {@link Failure} of this seed has as its `selection`. */
export async function replay(
  subject: Subject,
  seed: number,
  selection: string,
): Promise<Success | Failure> {
  const [first, ...ids] = selection.split(",");
  const number = Number(first);
  const isValid = Number.isInteger(number) && number > 0;
  const plan = isValid ? (await drawPlans(subject, seed, number)).at(-1) : undefined;
  if (plan === undefined || !ids.every((id) => listIds(plan).includes(id))) {
    throw new Error(
      `seed ${seed} has no case ${selection}. A replay needs the seed and the inputs of the failure`,
    );
  }
  return runPlan(subject, number, keepOnly(plan, ids));
}

async function runPlan(subject: Subject, number: number, plan: Plan): Promise<Success | Failure> {
  const history = new History();
  try {
    await Case.run(subject, plan, history);
    return { status: "passed", histories: [history] };
  } catch (error) {
    return { status: "failed", error, history, selection: [number, ...listIds(plan)].join() };
  }
}

async function drawPlans(subject: Subject, seed: number, count: number): Promise<readonly Plan[]> {
  checkInputs(subject);
  // By default, fast-check makes the first cases small, and these would find little.
  return fc.sample(fc.noBias(generatePlans(subject)), { seed, numRuns: count });
}

function checkInputs(subject: Subject): void {
  if (typeof subject.inputs !== "function") {
    throw new Error("inputs must be a function that takes an ID and returns the generators");
  }
  const commands = Object.keys(subject.loadMachine().commands);
  const inputs = subject.inputs("call-1");
  for (const name of new Set([...commands, ...Object.keys(inputs)])) {
    if (!commands.includes(name)) {
      throw new Error(
        `inputs() in rules.mts has ${name}, but the machine's commands are ${commands.join(", ")}`,
      );
    }
    if (typeof inputs[name]?.generate !== "function") {
      throw new Error(
        `inputs() in rules.mts must return a generator of fast-check for the command ${name}`,
      );
    }
  }
}
