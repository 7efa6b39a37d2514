import { setImmediate as turn } from "node:timers/promises";
import fc from "fast-check";
import { afterAll, beforeAll, expect } from "vitest";
import { createPrng } from "../../../src/base/prng.ts";
import { InvoiceTable, type Oracle, startOracle } from "../../support/client/invoice-table.ts";
import { property } from "../../support/property.ts";

let oracle: Oracle;
let runs = 0;
beforeAll(async () => {
  oracle = await startOracle();
});
afterAll(() => oracle.close());

const order = fc.record({
  tenant: fc.constantFrom("a", "b"),
  process: fc.constantFrom(0, 1),
  idType: fc.constantFrom(String, Number, BigInt),
  caller: fc.constantFrom("assigns", "assigns twice", "gives up", "assigns early", "rolls back"),
});

property(
  "whatever callers and callbacks do, each granted number ends up on exactly one row",
  fc.asyncProperty(
    fc.array(order, { maxLength: 30, size: "max" }),
    fc.nat(),
    async (orders, seed) => {
      const prng = createPrng(seed);
      const prefix = `${runs++}/`;
      const keys = [`${prefix}a`, `${prefix}b`];
      const table = new InvoiceTable();
      const fault = new Error("the connection broke");
      let failureRate = 0.2;
      const delay = async (): Promise<void> => {
        for (let left = prng.below(12); left > 0; left--) await turn();
      };
      /** A statement can fail before or after it takes effect, and its result can be stale. */
      const query = async <T>(statement: () => T, rate = failureRate): Promise<T> => {
        await delay();
        if (prng.chance(rate)) throw fault;
        const result = statement();
        await delay();
        if (prng.chance(rate)) throw fault;
        return result;
      };
      const unexpected: unknown[] = [];
      const allowFault = (error: unknown): void => void (error === fault || unexpected.push(error));
      const start = () =>
        oracle.client.numbering({
          first: 1n,
          pending: (limit) => query(() => table.pending(limit)),
          store: (id, number) => query(() => table.store(id, number)),
          onError: (_, failed) => failed.forEach(({ error }) => void allowFault(error)),
        });
      const processes = [start(), start()] as const;
      const audit = (key: string) => processes[0].audit(key, () => query(() => table.read(key), 0));

      const returned: [number, bigint][] = [];
      const callers = orders.map(async ({ tenant, process, idType, caller }, id) => {
        for (let left = prng.below(8); left > 0; left--) await delay();
        const key = prefix + tenant;
        const assign = async (): Promise<void> =>
          void returned.push([id, await processes[process].assign({ id, key })]);
        if (caller === "assigns early" || caller === "rolls back") {
          await expect(assign()).rejects.toThrow(/is not pending|connection broke/);
        }
        if (caller === "rolls back") return;
        table.insert(idType(id), { key });
        if (caller === "assigns" || caller === "assigns twice") await assign().catch(allowFault);
        if (caller === "assigns twice") await assign().catch(allowFault);
      });
      let isOver = false;
      const repeat = async (work: () => Promise<unknown>): Promise<void> => {
        for (; !isOver; await turn()) await work().catch(allowFault);
      };
      const background = [
        ...processes.map((each) => repeat(() => each.sweep())),
        ...keys.map((key) => repeat(async () => expect((await audit(key)).problems).toEqual([]))),
      ];
      await Promise.all(callers).finally(() => {
        isOver = true;
      });
      await Promise.all(background);
      failureRate = 0;
      expect((await processes[1].sweep()).failed).toEqual([]);

      expect(unexpected).toEqual([]);
      for (const [id, number] of returned) expect(table.rows.get(String(id))?.number).toBe(number);
      for (const key of keys) {
        const numbers = table.read(key).map(({ number }) => Number(number));
        const { next = 1n } = (await oracle.client.peekSeq(key)) ?? {};
        const granted = Array.from({ length: Number(next) - 1 }, (_, index) => index + 1);
        expect(numbers.sort((a, b) => a - b)).toEqual(granted);
        expect(await audit(key)).toMatchObject({ status: "complete", verified: granted.length });
      }
    },
  ),
  { runs: 60, timeoutMs: 120_000 },
);
