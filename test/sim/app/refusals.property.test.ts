/**
 * Calls with a claim meet the quota and the access rules, from nodes and clients, while rounds
 * overlap and the leader changes. They are repeated before and after the room or the rights change.
 */
import * as fc from "fast-check";
import { expect } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

const STATE_BYTES = 60_000;
const CALLERS = ["leader", "follower", "ann", "bob"] as const;
const ALL = { call: { shop: true } } as const;
const NONE = { call: { shop: ["count"] } } as const;

/** An order's padding can exceed `STATE_BYTES`. The ballast fills whatever room is left. */
const shop = defineMachine({
  state: { orders: table<bigint, string>(), ballast: table<number, string>() },
  commands: {
    order({ orders }, { name, bytes }: { name: string; bytes: number }, tx) {
      const number = tx.nextNumber("orders", { first: 1n });
      orders.set(number, name.padEnd(bytes));
      return number;
    },
    fill: ({ ballast }, bytes: number) => ballast.set(ballast.size, "x".repeat(bytes)),
    free({ ballast }) {
      for (const key of ballast.keys()) ballast.delete(key);
    },
  },
  queries: { count: ({ orders }) => orders.size },
});

const attempt = fc.record({
  gapMs: fc.constantFrom(0, 0, 3, 6),
  caller: fc.constantFrom(...CALLERS),
  /** Counts backwards from the user's newest order. With -1, the order is new. */
  age: fc.constantFrom(-1, -1, 0, 0, 1, 2, 5),
  isLarge: fc.constantFrom(false, false, false, false, true),
});
const phase = fc.record({
  attempts: fc.array(attempt, { minLength: 20, maxLength: 20 }),
  /** The attempt before which the leader changes. */
  handsOverAt: fc.option(fc.nat(19), { nil: undefined, freq: 2 }),
});

const MARKS = [
  "a success after TSO_LIMIT_REACHED",
  "a success after TSO_DENIED",
  "a repeat while the state is full",
  "a denied repeat",
  "three attempts of one claim are in flight",
  "a repeat overlaps a change of leader",
];
const reached = new Reached();

property(
  "a claim that a limit or a rule has refused leaves no trace, and a granted one keeps its number",
  fc.property(
    fc.noShrink(fc.nat()),
    fc.noShrink(fc.noBias(fc.tuple(phase, phase, phase))),
    async (seed, [roomy, full, swapped]) => {
      const machines = { shop };
      await using cluster = await TestCluster.start({
        machines,
        expose: { shop: ["order", "count"] },
        access: { ann: ALL, bob: NONE },
        linkDelayMs: 10,
        deadlineMs: 30_000,
        maxStateBytes: STATE_BYTES,
        seed,
      });
      const newest = new Map<string | undefined, number>();
      const claims = new Map<string, { number?: bigint; inFlight: number; codes: Set<string> }>();
      const findLeader = async () => cluster.node(await cluster.serves());

      const runPhase = async (
        { attempts, handsOverAt }: typeof roomy,
        isFull: boolean,
        denied: string,
      ) => {
        const clients = {
          ann: cluster.connect({ user: "ann" }),
          bob: cluster.connect({ user: "bob" }),
        };
        const leader = await cluster.serves();
        const nodes = { leader: cluster.node(leader), follower: cluster.node((leader % 3) + 1) };
        const callers = { ...nodes, ...clients };
        const order = async (
          { caller, age, isLarge }: (typeof attempts)[number],
          isLate: boolean,
        ) => {
          const user = caller in clients ? caller : undefined;
          const number = (newest.get(user) ?? 0) - age;
          newest.set(user, Math.max(number, newest.get(user) ?? 0));
          const name = `${user ?? "nodes"} ${number}`;
          const claim = claims.get(name) ?? { inFlight: 0, codes: new Set() };
          claims.set(name, claim);
          const before = claim.number;
          if (++claim.inFlight >= 3) reached.note("three attempts of one claim are in flight");
          if (isLate && claim.inFlight > 1) reached.note("a repeat overlaps a change of leader");
          const input = { name, bytes: isLarge && before === undefined ? STATE_BYTES : 0 };
          const result = await callers[caller].machines.shop
            .order(input, { claim: name, deadlineMs: 30_000 })
            .catch((error) => `${error.code}`);
          claim.inFlight -= 1;
          if (typeof result === "bigint") {
            expect([user === denied, input.bytes], `${name} is accepted`).toEqual([false, 0]);
            claim.number ??= result;
            expect(result, `every attempt of ${name} receives one number`).toBe(claim.number);
            for (const code of claim.codes) reached.note(`a success after ${code}`);
            if (isFull && before !== undefined) reached.note("a repeat while the state is full");
          } else if (user === denied) {
            expect(result).toBe("TSO_DENIED");
            if (before === undefined) claim.codes.add(result);
            else reached.note("a denied repeat");
          } else if (result === "TSO_CLAIM_DIFFERS") {
            expect(input.bytes, `a refused attempt of ${name} has left its input`).toBe(
              STATE_BYTES,
            );
          } else {
            expect(result).toBe("TSO_LIMIT_REACHED");
            expect(before, `the quota keeps ${name} from its number`).toBeUndefined();
            expect(isFull || input.bytes > 0, `a refusal has taken the room of ${name}`).toBe(true);
            claim.codes.add(result);
          }
        };
        const calls = [];
        for (const [at, each] of attempts.entries()) {
          if (at === handsOverAt) cluster.handOver();
          calls.push(order(each, at >= (handsOverAt ?? Infinity)));
          calls.at(-1)?.catch(() => undefined);
          if (each.gapMs > 0) await cluster.pass(each.gapMs);
        }
        await Promise.all(calls);
      };

      await (await findLeader()).machines.shop.fill(1);
      await runPhase(roomy, false, "bob");
      const { fill } = (await findLeader()).machines.shop;
      await Promise.allSettled(Array.from({ length: 32 }, (_, at) => fill(2 ** (15 - (at >> 1)))));
      await runPhase(full, true, "bob");
      await (await findLeader()).machines.shop.free();
      for (const id of cluster.ids) {
        await cluster.deploy(id, machines, { access: { ann: NONE, bob: ALL } });
      }
      await runPhase(swapped, false, "ann");

      const orders = await (await findLeader()).read(({ shop }) => [...shop.orders.entries()]);
      const granted = [...claims].flatMap(([name, { number }]) =>
        number === undefined ? [] : [[number, name] as const],
      );
      expect(new Map(granted).size, "no two orders have one number").toBe(granted.length);
      expect(new Map(orders), "exactly the granted orders are stored").toEqual(new Map(granted));
      expect(orders.map(([number]) => Number(number))).toEqual(orders.map((_, at) => at + 1));
      expect(cluster.faults).toEqual([]);
    },
  ),
  { runs: 40, quickRuns: 20, afterRuns: reached.require(20, MARKS) },
);
