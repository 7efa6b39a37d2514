/** `simulateMachine` finds the bugs of a state machine, and passes a correct one. */
import { describe, expect, test } from "vitest";
import { InvariantViolation } from "../../../src/lib/base/invariant.ts";
import type { SnapshotView, StateMachine } from "../../../src/log.ts";
import { SimulationFailure } from "../../../src/testing/cluster/failure.ts";
import {
  type MachineReport,
  simulateMachine,
} from "../../../src/testing/cluster/machine-simulation.ts";

const bytes = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
const parse = (encoded: Uint8Array) => JSON.parse(Buffer.from(encoded).toString());

/** A correct machine: it adds numbers up and counts them. */
class Sum implements StateMachine {
  state = { sum: 0, count: 0 };

  apply(command: Uint8Array): Uint8Array {
    this.state = { sum: this.state.sum + parse(command), count: this.state.count + 1 };
    return bytes(this.state);
  }

  capture(): SnapshotView {
    const frozen = bytes(this.state);
    return { chunks: () => [frozen], release: () => undefined };
  }

  stage() {
    let state = { sum: 0, count: 0 };
    const discard = (): void => undefined;
    const install = (): void => {
      this.state = state;
    };
    const write = (chunk: Uint8Array): void => {
      state = parse(chunk);
    };
    return { write, finish: () => ({ install, discard }), discard };
  }
}

const simulate = (
  create: () => Sum,
  seed: number,
  check?: (machine: Sum) => void,
): Promise<MachineReport> =>
  simulateMachine({
    seed,
    create,
    events: 400,
    command: (random) => bytes(random.below(10)),
    state: ({ state }) => JSON.stringify(state),
    ...(check && { check }),
  });

test("a correct machine passes crashes, snapshots and changes of leader", async () => {
  let applied = 0;
  let leaders = 0;
  for (let seed = 1; seed <= 20; seed++) {
    const report = await simulate(() => new Sum(), seed);
    applied += report.applied;
    leaders += report.leaderChanges;
  }
  expect(applied).toBeGreaterThan(100);
  expect(leaders).toBeGreaterThan(2);
});

describe("simulateMachine finds a machine with a bug:", () => {
  let instances = 0;
  const planted: Readonly<
    Record<string, readonly [create: () => Sum, cause: RegExp, check?: (machine: Sum) => void]>
  > = {
    "its snapshot lacks something": [
      () =>
        new (class extends Sum {
          override capture(): SnapshotView {
            const frozen = bytes({ ...this.state, count: 0 });
            return { chunks: () => [frozen], release: () => undefined };
          }
        })(),
      /^equal-(results|state): does not hold: every node/,
    ],
    "its snapshot is not frozen": [
      () =>
        new (class extends Sum {
          override capture(): SnapshotView {
            return { chunks: () => [bytes(this.state)], release: () => undefined };
          }
        })(),
      /^equal-(results|state): does not hold: every node/,
    ],
    "it answers with something of its own": [
      () => {
        const own = instances++;
        return new (class extends Sum {
          override apply(command: Uint8Array): Uint8Array {
            return Buffer.concat([super.apply(command), bytes(own)]);
          }
        })();
      },
      /^equal-results: does not hold: every node has the results of a machine that never used a snapshot: .* command \d in slot \d+ first differ at offset 19:/,
    ],
    "a check of its own": [
      () => new Sum(),
      /^the sum is too large$/,
      ({ state }) => {
        if (state.sum > 20) throw new Error("the sum is too large");
      },
    ],
    "an assertion fails at its first snapshot": [
      () =>
        new (class extends Sum {
          override capture(): SnapshotView {
            throw new InvariantViolation("the sum can be captured");
          }
        })(),
      /^does not hold: the sum can be captured$/,
    ],
    "its snapshots need promises": [
      () =>
        new (class extends Sum {
          override capture(): SnapshotView {
            const frozen = bytes(this.state);
            const chunks = async function* (): AsyncGenerator<Uint8Array> {
              yield frozen;
            };
            return { chunks, release: () => undefined };
          }
        })(),
      /^TSO_INVALID_OPTION: the simulator needs a state machine that writes and reads its snapshots synchronously, without promises$/,
    ],
  };
  test.each(Object.entries(planted))("%s", async (_, [create, cause, check]) => {
    const failure = await firstFailure(create, check);
    expect(failure.cause).toBeInstanceOf(Error);
    expect((failure.cause as Error).message).toMatch(cause);
    expect(failure.again).toBe(`simulateMachine with seed ${failure.seed}, profile default`);
  });
});

async function firstFailure(
  create: () => Sum,
  check: ((machine: Sum) => void) | undefined,
): Promise<SimulationFailure> {
  for (let seed = 1; seed <= 60; seed++) {
    try {
      await simulate(create, seed, check);
    } catch (error) {
      if (error instanceof SimulationFailure) return error;
      throw error;
    }
  }
  return expect.fail("60 seeds found nothing");
}
