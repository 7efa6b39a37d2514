/** Generates the plan of a case: rounds of overlapping calls and faults. */
import type { Prng } from "../../../lib/base/prng.ts";

/** A node, by its role at the start of the round. */
export type Role = "leader" | "follower" | "other follower";

export interface Request {
  readonly id: string;
  /** The seed of the command, the input and the user, which are drawn when the call begins. */
  readonly seed: number;
  /** The node of the first attempt. Each further attempt goes to the next node. */
  readonly role: Role;
  /** The time of the first attempt, in milliseconds from the start of the round. */
  readonly atMs: number;
  /** Whether the first answer is lost between the node and the caller. */
  readonly losesAnswer: boolean;
  /** The pause before each further attempt. */
  readonly pauseMs: number;
}

export type Fault = { readonly id: string; readonly atMs: number; readonly role: Role } & (
  | { readonly type: "hand-over" | "kill" }
  | { readonly type: "partition"; readonly ms: number }
  | { readonly type: "failpoint"; readonly failure: string }
);

export interface Round {
  readonly faults: readonly Fault[];
  readonly requests: readonly Request[];
}

export interface Plan {
  /** The seed of the cluster's delays and elections. */
  readonly seed: number;
  readonly rounds: readonly Round[];
}

const ROUNDS = 4;
/** The limits of one round. */
const REQUESTS_MAX = 12;
const FAULTS_MAX = 2;

/** The command takes effect at these sites, although its caller may never learn that. */
const LATE_FAILURES = [
  "log/after-apply=kill",
  "log/before-apply=kill",
  "log/after-sends=kill",
] as const;

/** The actions `throw` and `error` are left out, because a node that they stop fails the case. */
const OTHER_FAILURES = [
  "app/before-forward=drop",
  "app/before-forward=kill",
  "app/before-propose=kill",
  "app/before-propose=delay:3s",
  "log/before-write=kill",
  "log/before-write=delay:3s",
  "log/after-write=kill",
  "log/before-decide=kill",
  "log/after-apply=delay:3s",
  "snapshot/captured=kill",
  "snapshot/written=kill",
] as const;

/** Only the leader runs commands, so half of all calls and faults go to it. */
const ROLES = ["leader", "leader", "follower", "other follower"] as const;
/** A call takes about 10 ms, and an election up to two seconds. */
const TIMES_MS = [0, 0, 5, 15, 40, 100, 400, 1_500] as const;

export function generatePlan(prng: Prng): Plan {
  const rounds = Array.from({ length: ROUNDS }, (_, round) => ({
    faults: generateSome(prng, FAULTS_MAX, (number) =>
      generateFault(prng, `fault-${round * FAULTS_MAX + number}`),
    ),
    requests: generateSome(prng, REQUESTS_MAX, (number) =>
      generateRequest(prng, `call-${round * REQUESTS_MAX + number}`),
    ),
  }));
  return { seed: drawSeed(prng), rounds };
}

export function drawSeed(prng: Prng): number {
  return prng.below(2 ** 31);
}

function generateRequest(prng: Prng, id: string): Request {
  return {
    id,
    seed: drawSeed(prng),
    role: prng.pick(ROLES),
    atMs: prng.pick(TIMES_MS),
    losesAnswer: prng.chance(0.25),
    pauseMs: prng.pick([100, 2_000]),
  };
}

function generateFault(prng: Prng, id: string): Fault {
  const role = prng.pick(ROLES);
  // After a hand-over, a node can lead again with outdated variables, rather than with none.
  const type = prng.pick(["kill", "hand-over", "partition", "failpoint", "failpoint"] as const);
  if (type === "failpoint") {
    const site = prng.chance(0.5) ? prng.pick(LATE_FAILURES) : prng.pick(OTHER_FAILURES);
    return { id, role, type, atMs: prng.pick([0, 40]), failure: `${site}@${1 + prng.below(3)}` };
  }
  const atMs = prng.pick(TIMES_MS);
  if (type === "partition") return { id, role, type, atMs, ms: prng.pick([3_000, 500]) };
  return { id, role, type, atMs };
}

/** Generates an item for most of the numbers from 1 to `count`. */
function generateSome<T>(prng: Prng, count: number, generate: (number: number) => T): T[] {
  const numbers = Array.from({ length: count }, (_, index) => index + 1);
  return numbers.filter(() => prng.chance(0.8)).map(generate);
}
