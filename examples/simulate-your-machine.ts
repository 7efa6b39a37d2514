/**
 * Tests a state machine on 1,000 simulated clusters, whose leaders change, and whose nodes crash,
 * pause, lose messages and restart from snapshots. It runs in virtual time, without network or
 * disk. A failure reports its seed, which reproduces it.
 *
 *     npx tsx examples/simulate-your-machine.ts [SEEDS]
 */
import type { SnapshotView, StateMachine } from "tsoracle";
import { SimulationFailure, simulateMachine, Violation } from "tsoracle/testing";

type Command = { readonly item: string; readonly add: number; readonly reserve: number };

const json = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
const parse = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString());

/** Tracks the stock of each item and its reservations, which must never exceed the stock. */
class Warehouse implements StateMachine {
  stock = new Map<string, { count: number; reserved: number }>();

  apply(command: Uint8Array): Uint8Array {
    const { item, add, reserve }: Command = parse(command);
    const { count, reserved } = this.stock.get(item) ?? { count: 0, reserved: 0 };
    const isEnough = reserved + reserve <= count + add;
    if (isEnough) this.stock.set(item, { count: count + add, reserved: reserved + reserve });
    return json({ isEnough, left: count + add - reserved - (isEnough ? reserve : 0) });
  }

  capture(): SnapshotView {
    const frozen = json([...this.stock]);
    return { chunks: () => [frozen], release: () => undefined };
  }

  stage() {
    let stock: Warehouse["stock"] = new Map();
    const write = (chunk: Uint8Array): void => {
      stock = new Map(parse(chunk));
    };
    const install = (): void => {
      this.stock = stock;
    };
    return {
      write,
      finish: () => ({ install, discard: () => undefined }),
      discard: () => undefined,
    };
  }
}

/** Validates a request before it is proposed. A snapshot would turn a missing key into `null`. */
function toCommand(request: unknown): Uint8Array {
  const { item, add = 0, reserve = 0 } = Object(request);
  const areCounts = [add, reserve].every((count) => Number.isSafeInteger(count) && count >= 0);
  if (typeof item !== "string" || !areCounts) {
    throw new TypeError("item must be a string, and add and reserve must be whole numbers");
  }
  return json({ item, add, reserve });
}

/**
 * A warehouse with a typical bug: its snapshots omit the reservations. Only nodes that are restored
 * from a snapshot have the wrong state.
 */
class Forgetful extends Warehouse {
  override capture(): SnapshotView {
    const frozen = json([...this.stock].map(([item, { count }]) => [item, { count, reserved: 0 }]));
    return { chunks: () => [frozen], release: () => undefined };
  }
}

function simulate(seed: number, create: () => Warehouse) {
  return simulateMachine({
    seed,
    create,
    events: 500,
    command: (random) =>
      toCommand(
        random.chance(0.5)
          ? { item: random.pick(["nut", "bolt"]), add: 3 }
          : { item: random.pick(["nut", "bolt"]), reserve: 2 },
      ),
    check: ({ stock }) => {
      for (const [item, { count, reserved }] of stock) {
        if (reserved > count) throw new Error(`${reserved} of ${count} ${item}s are reserved`);
      }
    },
    state: ({ stock }) => JSON.stringify([...stock]),
  });
}

const seeds = Number(process.argv[2] ?? 1_000);
let commands = 0;
let leaders = 0;
let crashes = 0;
for (let seed = 1; seed <= seeds; seed++) {
  const { applied, leaderChanges, faults } = await simulate(seed, () => new Warehouse());
  commands += applied;
  leaders += leaderChanges;
  crashes += faults.crash;
}
console.log(
  `Warehouse: ${seeds} seeds, ${commands} commands, ${leaders} leader changes, ${crashes} crashes: no failure`,
);

for (let seed = 1; ; seed++) {
  try {
    await simulate(seed, () => new Forgetful());
  } catch (error) {
    if (!(error instanceof SimulationFailure && error.cause instanceof Violation)) throw error;
    // the details contain the node's wrong result and the expected one
    console.log(`Forgetful: fails with seed ${seed}: ${error.cause.message}`, error.cause.details);
    break;
  }
}
