/** `simulateMachine` with the oracle: claims, several sequences, and mistakes in its options. */
import { expect, test } from "vitest";
import { envelope } from "../../../src/envelope/envelope.ts";
import type { AppliedAt, RestoreSink, SnapshotView, StateMachine } from "../../../src/log.ts";
import { blockStarts, takeBlocks } from "../../../src/oracle/blocks.ts";
import type { SimulatedNumbers } from "../../../src/testing/cluster/compound/numbers.ts";
import { simulateMachine } from "../../../src/testing/cluster/machine-simulation.ts";
import { PROFILES } from "../../../src/testing/cluster/settings.ts";

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString().trim();

/** Gives an order one invoice number and two ticket numbers. Only claims detect its retries. */
class Orders implements StateMachine {
  orders: Record<string, number[]> = {};

  check(): Uint8Array | undefined {
    return undefined;
  }

  apply(command: Uint8Array, at: AppliedAt): Uint8Array {
    if (at.earlier.length > 0) this.orders[text(command)] = blockStarts(at.earlier[0]).map(Number);
    return new Uint8Array();
  }

  capture(): SnapshotView {
    const chunk = Buffer.from(JSON.stringify(this.orders));
    return { chunks: () => [chunk], release: () => undefined };
  }

  stage(): RestoreSink {
    let orders = {};
    const discard = (): void => undefined;
    const install = (): void => {
      this.orders = orders;
    };
    const write = (chunk: Uint8Array): void => {
      orders = JSON.parse(text(chunk));
    };
    return { write, finish: () => ({ install, discard }), discard };
  }
}

const BLOCKS = [
  { key: "invoices", count: 1 },
  { key: "tickets", count: 2 },
];
const since = new Date("2040-01-01");
const NUMBERS: SimulatedNumbers<Orders> = {
  first: { invoices: 100n },
  take: (command) => BLOCKS.map((block) => ({ ...block, claim: text(command), since })),
  list: ({ orders }, key) =>
    Object.values(orders)
      .flatMap(([invoice = -1, ticket = -1]) =>
        key === "invoices" ? [invoice] : [ticket, ticket + 1],
      )
      .map(BigInt),
};

/** The overrides are untyped, like those of a JavaScript caller. */
function simulate(options: object, numbers: object = {}) {
  return simulateMachine({
    seed: 1,
    events: 400,
    create: () => new Orders(),
    command: (random) => Buffer.from(`order-${random.below(1e9)}`.padEnd(250)),
    state: ({ orders }) => JSON.stringify(orders),
    numbers: { ...NUMBERS, ...numbers },
    ...options,
  });
}

test.each(PROFILES)("claims on two sequences pass the profile %s", async (profile) => {
  let firstOrder: number[] | undefined;
  const check = ({ orders }: Orders): void => {
    [firstOrder] = Object.values(orders);
  };
  await simulate({ profile, check }, { idempotent: true });
  expect(firstOrder).toEqual([100, 0]);
});

test("commands are retried, even if the generator never repeats one", async () => {
  await expect(
    simulate({ profile: "calm", events: 2_000 }, { take: () => BLOCKS }),
  ).rejects.toThrow(
    /number \d+ of "invoices" is missing after command (order-\d+) .* granted to command \1/,
  );
});

test("a run passes if its few commands happen to be refused", async () => {
  const check = (_: Uint8Array, at: AppliedAt) => (at.slot < 500 ? Buffer.from("no") : undefined);
  const { applied, unknown } = await simulate({
    create: () => Object.assign(new Orders(), { check }),
  });
  expect(applied + unknown).toBeLessThan(400);
});

test.each([
  ["a repeated number", { list: () => [100n, 100n] }, /100 of "invoices" is repeated .*order-/],
  ["an invented number", { list: () => [99n] }, /99 of "invoices" .* before it was granted/],
  ["no blocks", { take: () => [] }, /numbers-granted: .*numbers.take/],
  ["an empty block", { take: () => [{ key: "a", count: 0 }] }, /numbers-granted: .*oracle/],
  ["plain numbers", { list: () => [100] }, /TSO_INVALID_OPTION: numbers.list .*BigInt/],
  ["no list", { list: () => undefined }, /TSO_INVALID_OPTION: numbers.list/],
  ["encoded blocks", { take: () => takeBlocks(...BLOCKS) }, /TSO_INVALID_OPTION: numbers.take/],
  ["first without a key", { first: 1n }, /TSO_INVALID_OPTION: numbers.first/],
  ["idempotent as a string", { idempotent: "no" }, /TSO_INVALID_OPTION: numbers.idempotent/],
  ["first as a number", { first: { a: 1 } }, /TSO_INVALID_OPTION: numbers.first/],
  ["first above 64 bits", { first: { a: 2n ** 64n } }, /TSO_INVALID_OPTION: numbers.first/],
])("the option numbers fails a run with %s", async (_, numbers, says) => {
  await expect(simulate({}, numbers)).rejects.toThrow(says);
});

const shared = new Orders();
const withCheck = (check: unknown) => ({ create: () => Object.assign(new Orders(), { check }) });

test.each([
  ["an envelope", { create: () => envelope({ shared }) }, /TSO_INVALID_OPTION: .*envelope/],
  ["one machine for all nodes", { create: () => shared }, /TSO_INVALID_OPTION: create/],
  ["no check", withCheck(undefined), /TSO_INVALID_OPTION: .*check\(\)/],
  ["only refusals", withCheck(() => Buffer.from("closed")), /numbers-granted: .*closed/],
  ["no state", { state: undefined }, /TSO_INVALID_OPTION: .*state/],
  ["a constant state", { state: () => "{}" }, /TSO_INVALID_OPTION: state/],
  ["a string as command", { command: () => "a" }, /TSO_INVALID_OPTION: command/],
  ["a long command", { command: () => Buffer.from("a".padEnd(1_024)) }, /limit is 1024/],
])("a run fails with %s", async (_, options, says) => {
  await expect(simulate(options)).rejects.toThrow(says);
});
