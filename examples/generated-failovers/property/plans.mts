/** Generates the plan of a case: rounds of overlapping calls and faults. */
import * as fc from "fast-check";
import type { Subject } from "./subject.mts";

/** A node, by its role at the start of the round. */
export type Role = "leader" | "follower" | "other follower";

export interface Request {
  readonly id: string;
  readonly command: string;
  readonly input: unknown;
  /** The node of the first attempt. Each further attempt goes to the next node. */
  readonly role: Role;
  /** The time of the first attempt, in milliseconds from the start of the round. */
  readonly atMs: number;
  /** Whether the first answer is lost between the node and the caller. */
  readonly losesAnswer: boolean;
  /** The pause before each further attempt. */
  readonly pauseMs: number;
}

export type Fault = { readonly atMs: number } & (
  | { readonly type: "hand-over" }
  | { readonly type: "kill"; readonly role: Role }
  | { readonly type: "partition"; readonly role: Role; readonly ms: number }
  | {
      readonly type: "failpoint";
      readonly role: Role;
      readonly failure: string;
      readonly nth: number;
    }
);

export interface Round {
  readonly faults: readonly (Fault & { readonly id: string })[];
  readonly requests: readonly Request[];
}

export interface Plan {
  /** The seed of the cluster's delays and elections. */
  readonly seed: number;
  readonly rounds: readonly Round[];
}

const ROUNDS_MAX = 4;
/** The limits of one round. */
const REQUESTS_MAX = 8;
const FAULTS_MAX = 2;

/**
 * `docs/reference/failpoints.md` lists all sites. The actions `throw` and `error` are left out,
 * because they stop a node with an error, which fails the case.
 */
const anyFailure = fc.oneof(
  // The command takes effect at these sites, although its caller may never learn that.
  fc.constantFrom("log/after-apply=kill", "log/before-apply=kill", "log/after-sends=kill"),
  fc.constantFrom(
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
  ),
);

/** Only the leader runs commands, so half of all calls and faults go to it. */
const role = fc.constantFrom<Role>("leader", "leader", "follower", "other follower");
/** A call takes about 10 ms, and an election up to two seconds. */
const atMs = fc.constantFrom(0, 0, 5, 15, 40, 100, 400, 1_500);

const anyFault: fc.Arbitrary<Fault> = fc.oneof(
  fc.record({ type: fc.constant("kill" as const), role, atMs }),
  // A node that leads again without a restart has outdated variables, rather than none.
  fc.record({ type: fc.constant("hand-over" as const), atMs }),
  fc.record({
    type: fc.constant("partition" as const),
    role,
    atMs,
    ms: fc.constantFrom(3_000, 500),
  }),
  {
    weight: 2,
    arbitrary: fc.record({
      type: fc.constant("failpoint" as const),
      role,
      atMs: fc.constantFrom(0, 40),
      failure: anyFailure,
      nth: fc.integer({ min: 1, max: 3 }),
    }),
  },
);

export function generatePlans(subject: Subject): fc.Arbitrary<Plan> {
  const rounds = generateSome(ROUNDS_MAX, (round) =>
    fc.record({
      faults: generateSome(FAULTS_MAX, (index) =>
        anyFault.map((fault) => ({ id: `fault-${round * FAULTS_MAX + index + 1}`, ...fault })),
      ),
      requests: generateSome(REQUESTS_MAX, (index) =>
        generateRequest(subject, `call-${round * REQUESTS_MAX + index + 1}`),
      ),
    }),
  );
  return fc.record({ seed: fc.nat(), rounds });
}

function generateRequest(subject: Subject, id: string): fc.Arbitrary<Request> {
  const requests = Object.entries(subject.inputs(id)).map(([command, input]) =>
    fc.record({
      id: fc.constant(id),
      command: fc.constant(command),
      // `fc.record` can omit the prototype, and a strict comparison with a row would then fail.
      input: input.map((value) => structuredClone(value)),
      role,
      atMs,
      losesAnswer: fc.constantFrom(false, false, false, true),
      pauseMs: fc.constantFrom(100, 2_000),
    }),
  );
  return fc.oneof(...requests);
}

/** Like `fc.array`, but each position has its own generator, and so can have its own ID. */
function generateSome<T>(
  maxLength: number,
  generate: (index: number) => fc.Arbitrary<T>,
): fc.Arbitrary<T[]> {
  const positions = Array.from({ length: maxLength }, (_, index) =>
    fc.option(generate(index), { nil: undefined }),
  );
  return fc.tuple(...positions).map((items) => items.filter((item) => item !== undefined));
}
