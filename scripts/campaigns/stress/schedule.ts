/** Generates a fault schedule from a seed, or parses one from a file. Pure. */
import { createPrng, type Prng } from "../../../src/lib/base/prng.ts";

/** Failpoint actions that stay armed for the duration of a fault (docs/reference/failpoints.md). */
export const FAILURES = {
  "slow disk of": "journal/before-write=delay:100ms",
  /** The node exits, and is restarted when the disk has space again. */
  "fill disk of": "journal/before-write=error:ENOSPC",
  "kill after write of": "log/after-write=kill@5",
  /** The requests have been granted, but the responses have not been sent yet. */
  "kill after grant of": "log/after-apply=kill@5",
  "lose answers of": "server/before-answer=drop@5%",
  "lose acknowledgements of": "log/before-accepted=drop@20%",
} as const;
type Failure = keyof typeof FAILURES;
const FAILING = Object.keys(FAILURES) as readonly Failure[];

/** The actions that can be applied to a node. */
const ACTIONS = [
  ...FAILING,
  /** The clock jumps three days ahead. Afterwards, the node restarts with the correct time. */
  "jump clock of",
  /** Sends SIGKILL. The node is restarted at the end of the fault. */
  "kill",
  /** Suspends the node with SIGSTOP until the end of the fault. */
  "pause",
  /** Sends SIGTERM, as in a rolling restart. The node is restarted at the end of the fault. */
  "restart",
  /** Blocks all traffic between the node and its peers, including connection closes. */
  "isolate",
  /** Blocks traffic from the node to its peers. */
  "mute",
  /** Blocks traffic from the peers to the node. */
  "deafen",
  "slow peers of",
  "cut peers of",
  /** Closes the connections on the dialling side only. The other side considers them open. */
  "half-open peers of",
  "hold clients of",
  "slow clients of",
  "cut clients of",
  "half-open clients of",
] as const;
export type Action = (typeof ACTIONS)[number];

const TARGETS = ["leader", "follower", "node 1", "node 2", "node 3"] as const;
export type Target = (typeof TARGETS)[number];

/**
 * "rush" makes all callers send requests without pausing. "replace a member" requires a cluster
 * with spare machines, which supports no other fault except "rush".
 */
export type Blow = "rush" | "replace a member" | `${Action} ${Target}`;
const WITHOUT_TARGET: readonly Blow[] = ["rush", "replace a member"];

/** A set of actions that start together and last for `forMs`. */
export interface Fault {
  /**
   * The time since clients were first served. A fault is delayed if the quiet period is not over.
   */
  readonly atMs: number;
  readonly forMs: number;
  readonly blows: readonly Blow[];
}

export interface Schedule {
  /** The seed, which also determines the clients' requests. */
  readonly seed: number;
  readonly seconds: number;
  readonly faults: readonly Fault[];
}

/** The quiet period after each fault. */
export const QUIET_MS = 8_000;
const FIRST_MS = 3_000;
/** The actions of which only one can be applied to a process at a time. */
const OF_PROCESSES: readonly Action[] = ["kill", "pause", "restart", "jump clock of", ...FAILING];

const PARSED: ReadonlyMap<string, { readonly action: Action; readonly target: Target }> = new Map(
  ACTIONS.flatMap((action) =>
    TARGETS.map((target) => [`${action} ${target}`, { action, target }] as const),
  ),
);

/** Returns `undefined` if the blow does not target a node. */
export function parseBlow(
  blow: Blow,
): { readonly action: Action; readonly target: Target } | undefined {
  return PARSED.get(blow);
}

/** Whether the schedule requires nodes that can be replaced. */
export function hasNewMembers({ faults }: Schedule): boolean {
  return faults.some(({ blows }) => blows.includes("replace a member"));
}

/** The actions after which a node remains leader although clients cannot reach it. */
const OF_CLIENTS_ALONE: readonly Action[] = ["hold clients of"];

/** Whether the unaffected nodes are enough to serve clients. */
export function leavesMajority({ blows }: Fault): boolean {
  const parsed = blows.flatMap((blow) => parseBlow(blow) ?? []);
  return (
    new Set(parsed.map(({ target }) => target)).size <= 1 &&
    !parsed.some(({ action }) => OF_CLIENTS_ALONE.includes(action))
  );
}

const PARTITIONS: readonly [Action, ...Action[]] = ["isolate", "isolate", "mute", "deafen"];
const BROKEN_CONNECTIONS: readonly [Action, ...Action[]] = [
  ...(["slow peers of", "cut peers of", "half-open peers of"] as const),
  ...(["slow clients of", "cut clients of", "half-open clients of", "hold clients of"] as const),
];
const AT_FAILPOINTS: readonly [Action, ...Action[]] = [
  ...(["kill after write of", "kill after grant of"] as const),
  ...(["lose answers of", "lose acknowledgements of"] as const),
];
const IN_TURN = ["restart node 1", "restart node 2", "restart node 3"] as const;

/** `index` is the position of the fault in the schedule. */
type Draw = (prng: Prng, index: number) => readonly Blow[];

const burst: Draw = () => ["rush"];
const kills: Draw = () => ["kill leader"];
const pauses: Draw = (prng) => [`pause ${drawNode(prng)}`];
const partitions: Draw = (prng) => [`${prng.pick(PARTITIONS)} ${drawNode(prng)}`];
const connections: Draw = (prng) => [`${prng.pick(BROKEN_CONNECTIONS)} ${drawNode(prng)}`];
const restarts: Draw = (_, index) => [IN_TURN[index % IN_TURN.length] ?? IN_TURN[0]];
const slowDisk: Draw = (prng) => [`slow disk of ${drawNode(prng)}`];
const fullDisk: Draw = (prng) => [`fill disk of ${drawNode(prng)}`];
const clockJumps: Draw = (prng) => [`jump clock of ${drawNode(prng)}`];
const failpoints: Draw = (prng) => [`${prng.pick(AT_FAILPOINTS)} ${drawNode(prng)}`];

const newMembers: Draw = () => ["replace a member"];

const DRAWS: readonly [Draw, ...Draw[]] = [
  ...([burst, kills, pauses, partitions, connections, restarts] as const),
  ...([slowDisk, fullDisk, clockJumps, failpoints] as const),
];

/** Draws any fault, and adds a partition or a connection fault in one case out of three. */
const anything: Draw = (prng, index) => {
  const first = prng.pick(DRAWS)(prng, index);
  if (!prng.chance(1 / 3)) return first;
  return [...new Set([...first, ...prng.pick([partitions, connections])(prng, index)])];
};

const SCENARIOS: ReadonlyMap<string, Draw | undefined> = new Map([
  ["steady", undefined],
  ...Object.entries({ burst, kills, pauses, partitions, connections, restarts }),
  ["slow-disk", slowDisk],
  ["full-disk", fullDisk],
  ["clock-jumps", clockJumps],
  ["failpoints", failpoints],
  ["new-members", newMembers],
  ["random", anything],
]);

function drawNode(prng: Prng): Target {
  return prng.chance(0.6) ? "leader" : "follower";
}

/**
 * Generates as many faults of a scenario as fit into `seconds`.
 *
 * @throws RangeError if the scenario does not exist.
 */
export function drawSchedule(scenario: string, seed: number, seconds: number): Schedule {
  if (!SCENARIOS.has(scenario)) {
    throw new RangeError(`scenario ${scenario} is none of ${[...SCENARIOS.keys()].join(", ")}`);
  }
  const draw = SCENARIOS.get(scenario);
  const prng = createPrng(seed);
  const faults: Fault[] = [];
  for (let atMs = FIRST_MS; draw !== undefined;) {
    const forMs = 1_000 + prng.below(5_000);
    const end = atMs + forMs + QUIET_MS;
    if (end > seconds * 1_000) break;
    faults.push({ atMs, forMs, blows: draw(prng, faults.length) });
    atMs = end + prng.below(2_000);
  }
  return { seed, seconds, faults };
}

/**
 * Parses a saved schedule, which may have been edited.
 *
 * @throws RangeError if the schedule is invalid, or SyntaxError if it is not valid JSON.
 */
export function readSchedule(text: string): Schedule {
  const { seed, seconds, faults } = fieldsOf(JSON.parse(text), "the schedule");
  if (!Array.isArray(faults)) throw new RangeError("faults is no list");
  const read = faults.map((fault, index) => readFault(fault, `fault ${index + 1}`));
  read.forEach((fault, index) => {
    const before = read[index - 1];
    if (before !== undefined && fault.atMs < before.atMs + before.forMs + QUIET_MS) {
      throw new RangeError(
        `fault ${index + 1} begins less than ${QUIET_MS} ms after the end of the one before`,
      );
    }
  });
  const schedule = {
    seed: numberOf(seed, "seed"),
    seconds: numberOf(seconds, "seconds"),
    faults: read,
  };
  const other = read.flatMap(({ blows }) => blows).find((blow) => parseBlow(blow) !== undefined);
  if (hasNewMembers(schedule) && other !== undefined) {
    throw new RangeError(`"replace a member" and "${other}" need different clusters`);
  }
  return schedule;
}

function readFault(value: unknown, name: string): Fault {
  const { atMs, forMs, blows } = fieldsOf(value, name);
  if (!Array.isArray(blows) || blows.length === 0) {
    throw new RangeError(`${name}: blows is no list, or empty`);
  }
  const read = blows.map((blow): Blow => {
    if (WITHOUT_TARGET.includes(blow) || PARSED.has(blow)) return blow;
    throw new RangeError(
      `${name}: "${blow}" is neither "${WITHOUT_TARGET.join('" nor "')}" nor one of ${ACTIONS.join(", ")} with one of ${TARGETS.join(", ")}`,
    );
  });
  const ofProcesses = read.filter((blow) =>
    OF_PROCESSES.some((action) => parseBlow(blow)?.action === action),
  );
  if (ofProcesses.length > 1) {
    throw new RangeError(`${name}: only one of ${ofProcesses.join(", ")} can happen at a time`);
  }
  return {
    atMs: numberOf(atMs, `${name}: atMs`),
    forMs: numberOf(forMs, `${name}: forMs`),
    blows: read,
  };
}

function fieldsOf(value: unknown, name: string): Readonly<Record<string, unknown>> {
  if (typeof value === "object" && value !== null) return { ...value };
  throw new RangeError(`${name} is no object`);
}

function numberOf(value: unknown, name: string): number {
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
  throw new RangeError(`${name} is ${JSON.stringify(value)}, no whole number from 0`);
}
