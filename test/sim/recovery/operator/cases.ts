/** Enumerates every procedure with one slip, and adds known sequences of several slips. */
import { MACHINES } from "./machines.ts";
import {
  DISASTER,
  FOUNDERS,
  moveAndStart,
  PROCEDURES,
  type Procedure,
  ROUTINE,
  retire,
  type Settings,
  type Step,
  step,
} from "./procedures.ts";

/** A description of the slip, and the steps that result from it. */
type Slip = readonly [string, readonly Step[]];

const SLIPS = [
  skipSteps,
  overlookMachines,
  useWrongSettings,
  useWrongAddress,
  delayRoutes,
  startOldNodes,
];

export const SINGLE_SLIPS: readonly Procedure[] = PROCEDURES.flatMap((procedure) =>
  SLIPS.flatMap((insert) => [...insert(procedure.steps)]).map(([slip, steps]) => ({
    ...procedure,
    name: `${procedure.name}: ${slip}`,
    steps,
  })),
);

const RESTORE_ON_1 = [step("import", [1]), ...moveAndStart(1)];
const OLD_MAJORITY_RETURNS = attempt(step("start", [2, 3], { path: "old" }));

export const SEQUENCES: readonly Procedure[] = [
  {
    ...ROUTINE,
    name: "a node joins production, is wiped, and then joins a rehearsal",
    steps: [
      step("import", [4]),
      ...moveAndStart(4, { form: "alone" }),
      step("start", [5]),
      ...retire(5),
      step("start", [5], { join: [4] }),
    ],
  },
  {
    ...ROUTINE,
    name: "a rehearsal's first machine joins production after its move, and then rehearses again",
    steps: [
      step("import", [4]),
      step("move", [4], { form: "alone" }),
      step("start", [4], { path: "wrong" }),
      step("start", [4], { form: "alone" }),
    ],
  },
  {
    ...ROUTINE,
    name: "a failed member's machine joins a rehearsal",
    steps: [
      ...retire(3),
      step("import", [4]),
      ...moveAndStart(4, { form: "alone" }),
      step("start", [3], { form: "joiner", join: [4] }),
    ],
  },
  {
    ...DISASTER,
    name: "a move fails for the usual peers while old nodes run, and is repeated later",
    steps: [
      ...retire(1),
      step("import", [1]),
      attempt(step("move", [1])),
      ...retire(2, 3),
      ...moveAndStart(1),
    ],
  },
  {
    ...DISASTER,
    name: "a move fails for the old directory while old nodes run, and is repeated later",
    steps: [
      step("stop", [1]),
      step("import", [1]),
      attempt(step("move", [1], { form: "alone" })),
      ...retire(1, 2, 3),
      ...moveAndStart(1),
    ],
  },
  {
    ...DISASTER,
    name: "a move fails for a busy port while old nodes run, and is repeated later",
    steps: [
      step("import", [1]),
      attempt(step("move", [1], { form: "alone", path: "wrong" })),
      ...retire(1, 2, 3),
      ...moveAndStart(1),
    ],
  },
  {
    ...DISASTER,
    name: "supervisors restart all nodes on empty disks, and two keep running",
    incident: [step("wipe", FOUNDERS)],
    steps: [...retire(1), ...RESTORE_ON_1],
  },
  {
    ...DISASTER,
    name: "supervisors restart all nodes on empty disks, and the move replaces a waiting node",
    incident: [step("wipe", FOUNDERS)],
    steps: [step("stop", [1]), ...RESTORE_ON_1, step("set voters", FOUNDERS)],
  },
  {
    ...ROUTINE,
    name: "one lost machine is restored instead of replaced",
    steps: [...retire(1), ...RESTORE_ON_1],
  },
  {
    ...ROUTINE,
    name: "one lost machine is restored, and its address becomes reachable late",
    steps: [...retire(1), step("isolate", [1]), ...RESTORE_ON_1, step("reconnect", [])],
  },
  ...(["alone", "usual"] as const).map((form) => ({
    ...DISASTER,
    name: `a lone old node dials during the ${form === "usual" ? "misconfigured " : ""}move of data that has served`,
    steps: [
      ...retire(1, 2, 3),
      step("import", [1]),
      step("serve file", [1]),
      step("start", [2], { path: "old" }),
      step("stop", [1]),
      attempt(step("move", [1], { form })),
      step("stop", [2]),
      ...moveAndStart(1),
    ],
  })),
  {
    ...DISASTER,
    name: "one member is exported while the others serve",
    steps: [
      step("stop", [1]),
      step("export and import", [1]),
      ...retire(1, 2, 3),
      ...moveAndStart(1),
    ],
  },
  {
    ...DISASTER,
    name: "an old majority returns, and reaches only a joiner",
    steps: [
      ...retire(1, 2, 3),
      step("import", [4]),
      ...moveAndStart(4),
      step("start", [1, 5], { form: "joiner", join: [4] }),
      step("set voters", [4, 1, 5]),
      OLD_MAJORITY_RETURNS,
    ],
  },
  {
    ...DISASTER,
    name: "an old majority returns after a recovery, and reaches only a joiner",
    steps: [
      ...retire(2, 3),
      step("stop", [1]),
      step("recover", [1]),
      step("start", [1]),
      step("start", [4, 5]),
      step("set voters", [1, 4, 5]),
      ...retire(1),
      step("start", [1], { form: "joiner", join: [4] }),
      step("set voters", [4, 1, 5]),
      OLD_MAJORITY_RETURNS,
    ],
  },
];

/** Skips a stop or a wipe. */
function* skipSteps(steps: readonly Step[]): Iterable<Slip> {
  for (const [at, each] of steps.entries()) {
    if (!isRetirement(each)) continue;
    for (const on of listSubsets(each.on)) {
      yield [`skip ${label({ ...each, on })}`, steps.with(at, omit(each, on))];
    }
  }
}

/** Leaves machines running with their data, either permanently or until a later step. */
function* overlookMachines(steps: readonly Step[]): Iterable<Slip> {
  const wipe = steps.findIndex(({ verb }) => verb === "wipe");
  for (const on of listSubsets(steps[wipe]?.on ?? [])) {
    const rest = steps.map((each) => (isRetirement(each) ? omit(each, on) : each));
    yield [`overlook ${on}`, rest];
    for (const [at, each] of rest.entries()) {
      if (at <= wipe) continue;
      const noticed = rest.with(at, { ...each, correction: retire(...on) });
      yield [`overlook ${on} until after ${label(each)}`, noticed];
      const healed = rest.with(at, { ...each, correction: [step("reconnect", [])] });
      yield [
        `overlook ${on}, cut off until after ${label(each)}`,
        [step("isolate", on), ...healed],
      ];
    }
  }
}

/** Starts nodes with wrong options, and either leaves them or starts them again correctly. */
function* useWrongSettings(steps: readonly Step[]): Iterable<Slip> {
  for (const [at, each] of steps.entries()) {
    if (!isStart(each)) continue;
    for (const [name, settings] of listWrongSettings(each)) {
      for (const on of listSubsets(each.on)) {
        const wrong = attempt({ ...each, ...settings, on });
        const slip = `${label(wrong)} with ${name}`;
        yield [slip, steps.toSpliced(at, 1, wrong, omit(each, on))];
        const reset = settings.join === FOUNDERS ? retire(...on) : [];
        yield [`${slip}, and correct it`, steps.toSpliced(at, 0, wrong, ...reset)];
      }
    }
  }
}

function* listWrongSettings({ form, join }: Step): Iterable<readonly [string, Settings]> {
  yield ["a wrong path", { path: "wrong" }];
  if (form === "alone") {
    yield ["the usual configuration", { form: "usual" }];
    return;
  }
  yield ["no join", { join: [] }];
  yield join === undefined
    ? ["a wrong join", { join: [4] }]
    : ["production's join", { join: FOUNDERS }];
}

/** Restores on a spare machine instead of a founder's, or the reverse. */
function* useWrongAddress(steps: readonly Step[]): Iterable<Slip> {
  const [right] = steps.find(({ verb }) => verb === "import")?.on ?? [];
  if (right === undefined) return;
  for (const wrong of MACHINES.filter((id) => id !== right && id !== 2)) {
    const exchanged = new Map([
      [right, wrong],
      [wrong, right],
    ]);
    const exchange = (each: Step) => ({
      ...each,
      on: each.on.map((id) => exchanged.get(id) ?? id),
    });
    yield [
      `confuse machines ${right} and ${wrong}`,
      steps.map((each) => (isRetirement(each) ? each : exchange(each))),
    ];
  }
}

/** Makes nodes reachable only after their start. */
function* delayRoutes(steps: readonly Step[]): Iterable<Slip> {
  for (const [at, each] of steps.entries()) {
    if (!isStart(each)) continue;
    for (const on of listSubsets(each.on)) {
      const delayed = steps.toSpliced(at, 1, step("isolate", on), each, step("reconnect", []));
      yield [`no route to ${on} during ${label(each)}`, delayed];
    }
  }
}

/** Starts retired founders again, on their old directories or on empty ones. */
function* startOldNodes(steps: readonly Step[]): Iterable<Slip> {
  const wipe = steps.findIndex(({ verb }) => verb === "wipe");
  const retired = FOUNDERS.filter((id) => steps[wipe]?.on.includes(id));
  for (const [at, each] of steps.entries()) {
    if (at < wipe) continue;
    for (const on of listSubsets(retired)) {
      const insert = (settings: Settings) =>
        steps.toSpliced(at + 1, 0, attempt(step("start", on, settings)));
      yield [`start old ${on} after ${label(each)}`, insert({ path: "old" })];
      // Nodes on empty directories could form a cluster only if all founders took part.
      if (on.length === retired.length) yield [`start ${on} after ${label(each)}`, insert({})];
    }
  }
}

/** Returns all machines, all but the first, and so on, which stand for the subsets of each size. */
function listSubsets(on: readonly number[]): readonly (readonly number[])[] {
  return on.map((_, at) => on.slice(at));
}

function omit(each: Step, on: readonly number[]): Step {
  return { ...each, on: each.on.filter((id) => !on.includes(id)) };
}

function attempt(each: Step): Step {
  return { ...each, mayFail: true };
}

function isRetirement({ verb }: Step): boolean {
  return verb === "stop" || verb === "wipe";
}

function isStart({ verb }: Step): boolean {
  return verb === "start" || verb === "move";
}

function label({ verb, on }: Step): string {
  return `${verb} ${on}`;
}
