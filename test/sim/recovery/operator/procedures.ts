/** The manual's procedures for a standalone cluster, as lists of steps. */

/** Production's original machines. Machines 4 and 5 are spare. */
export const FOUNDERS = [1, 2, 3];

/** The options of a start, where they differ from the machine's usual configuration. */
export interface Settings {
  /**
   * - `usual`: a founder lists the three founders, and every node has `join`.
   * - `alone`: the node is the only one in `peers`, and has no `join`.
   * - `joiner`: the node has only `join`.
   */
  readonly form?: "usual" | "alone" | "joiner";
  /** The machines in `join`. @defaultValue the founders */
  readonly join?: readonly number[];
  /** `wrong` is an empty directory, and `old` is the original one, even after a wipe. */
  readonly path?: "wrong" | "old";
}

type Verb =
  /** Stops the services. */
  | "stop"
  /** Moves the data directories aside. A service that still runs restarts on an empty one. */
  | "wipe"
  /** Starts the services, or restarts them with other options. */
  | "start"
  /** Starts `serve file` on the restored data. */
  | "serve file"
  /** Imports the backup, with a list from the callers' current records. */
  | "import"
  /** Exports the stopped node, and imports that file without a list. */
  | "export and import"
  /** Runs `serve paxos --move-from` in a terminal, and stops it again. */
  | "move"
  /** Runs `recover`, with a list from the callers' current records. */
  | "recover"
  /** Makes exactly these machines the voters of the first one's cluster. */
  | "set voters"
  | "isolate"
  | "reconnect";

export interface Step extends Settings {
  readonly verb: Verb;
  readonly on: readonly number[];
  /** Whether the operator continues if this step fails. Any other failure ends the procedure. */
  readonly mayFail?: boolean;
  /** What the operator does after this step, before repeating it if it has failed. */
  readonly correction?: readonly Step[];
}

export interface Procedure {
  readonly name: string;
  /** The failures that precede the procedure. No slip is inserted into them. */
  readonly incident: readonly Step[];
  readonly steps: readonly Step[];
  /** The machines whose endpoints production's callers use. */
  readonly endpoints: readonly number[];
  /** Whether another cluster is meant to take the place of the original one. */
  readonly replacesCluster: boolean;
}

export function step(verb: Verb, on: readonly number[], settings: Settings = {}): Step {
  return { verb, on, ...settings };
}

export function retire(...on: number[]): readonly Step[] {
  return [step("stop", on), step("wipe", on)];
}

/** Turns restored data into a cluster of one node. */
export function moveAndStart(on: number, settings: Settings = {}): readonly Step[] {
  return [step("move", [on], { form: "alone" }), step("start", [on], settings)];
}

export const ROUTINE = { incident: [], endpoints: FOUNDERS, replacesCluster: false };
export const DISASTER = { incident: [], endpoints: [1, 2, 3, 4, 5], replacesCluster: true };

export const PROCEDURES: readonly Procedure[] = [
  {
    ...ROUTINE,
    name: "deploy",
    steps: [step("stop", FOUNDERS), step("start", FOUNDERS), step("set voters", FOUNDERS)],
  },
  {
    ...ROUTINE,
    name: "replace",
    steps: [...retire(3), step("start", [3]), step("set voters", FOUNDERS)],
  },
  {
    ...ROUTINE,
    name: "grow",
    endpoints: [1, 2, 3, 4, 5],
    steps: [
      step("start", [4, 5]),
      step("set voters", [1, 2, 3, 4, 5]),
      step("set voters", [1, 4, 5]),
      ...retire(2, 3),
    ],
  },
  {
    ...ROUTINE,
    name: "rehearse",
    steps: [
      step("import", [4]),
      ...moveAndStart(4, { form: "alone" }),
      step("start", [5], { join: [4] }),
      step("set voters", [4, 5]),
      ...retire(4, 5),
    ],
  },
  {
    ...DISASTER,
    name: "recover",
    // The survivor lacks the latest grants.
    incident: [step("stop", [1])],
    steps: [
      ...retire(2, 3),
      step("recover", [1]),
      step("start", [1]),
      step("start", [2, 3]),
      step("set voters", FOUNDERS),
    ],
  },
  {
    ...DISASTER,
    name: "restore",
    steps: [
      ...retire(1, 2, 3),
      step("import", [1]),
      ...moveAndStart(1),
      step("start", [2, 3]),
      step("set voters", FOUNDERS),
    ],
  },
  {
    ...DISASTER,
    name: "restore with new machines",
    steps: [
      ...retire(1, 2, 3),
      step("import", [1]),
      ...moveAndStart(1),
      step("start", [4, 5]),
      step("set voters", [1, 4, 5]),
    ],
  },
];
