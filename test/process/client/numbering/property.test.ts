import { setImmediate as turn } from "node:timers/promises";
import * as fc from "fast-check";
import { afterAll, beforeAll, expect } from "vitest";
import type {
  NumberedRow,
  Numbering,
  OracleError,
  RowFailure,
} from "../../../../src/client/index.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { InvoiceTable, type Oracle, startOracle } from "../../../support/client/invoice-table.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";

let oracle: Oracle;
let runs = 0;
beforeAll(async () => {
  oracle = await startOracle();
});
afterAll(() => oracle.close());

const order = fc.record({
  tenant: fc.constantFrom("new", "old"),
  process: fc.constantFrom(0, 1),
  idType: fc.constantFrom(String, Number, BigInt),
  caller: fc.constantFrom(
    "assigns",
    "assigns twice",
    "gives up",
    "assigns early",
    "rolls back",
    "mistakes the key",
  ),
  argument: fc.constantFrom("ID and key", "pending row", "whole row"),
  /** Until the end, a trigger prevents every update of this row. */
  isRejected: fc.constantFrom(false, false, false, false, true),
});
const form = fc.constantFrom(
  "table",
  "table whose store returns nothing",
  "table whose store returns its argument",
);
const setup = fc.record({
  forms: fc.tuple(form, form),
  olderRows: fc.nat(5),
  continuation: fc.constantFrom("seq init", "late seq init", "holdsWholeSeries"),
  trigger: fc.constantFrom("fails the statement", "skips the row"),
  failureRate: fc.constantFrom(0, 0.05, 0.2),
});

const reached = new Reached();
const afterRuns = reached.require(120, ["a crash", "a broken connection", "a rejected row"]);

const broken = new Error("the connection broke");
const rejected = new Error("a trigger rejected the update");

property(
  "whatever callers, processes and the database do, every series is dense",
  fc.property(
    fc.array(order, { maxLength: 30, size: "max" }),
    setup,
    fc.nat(),
    async (orders, { forms, olderRows, continuation, trigger, failureRate }, seed) => {
      const prng = createPrng(seed);
      const prefix = `${runs++}/`;
      const oldKey = `${prefix}old`;
      const keys = [`${prefix}new`, oldKey];
      const table = new InvoiceTable();
      for (let number = 1n; number <= olderRows; number++) {
        table.insert(`older-${number}`, { key: oldKey, number });
      }
      const initialise = () => oracle.client.initSeq(oldKey, BigInt(olderRows + 1));
      const isForgotten = continuation === "late seq init" && olderRows > 0;
      if (continuation === "seq init") await initialise();

      let isRepaired = false;
      const delay = async (): Promise<void> => {
        for (let left = prng.below(12); left > 0; left--) await turn();
      };
      const unexpected: unknown[] = [];
      // An injected error of the table reaches the caller. A rejected row stays pending
      // (numbering.md), and a series that the oracle has lost is refused (errors.md).
      const allowFault = (error: unknown, id?: unknown): void => {
        const { code, cause = error } = error as OracleError;
        const { isRejected, tenant } = orders[Number(id)] ?? {};
        const isRefused = code === "TSO_SEQUENCE_IN_USE" && isForgotten && tenant === "old";
        if (cause === broken || (cause === rejected && isRejected) || isRefused) return;
        const isSkipped = isRejected && trigger === "skips the row";
        if (isSkipped && String(error).includes("the row is still pending")) return;
        unexpected.push(error);
      };
      const runTriggers = (rows: readonly NumberedRow[]): readonly NumberedRow[] => {
        const accepted = rows.filter(({ id }) => isRepaired || !orders[Number(id)]?.isRejected);
        if (accepted.length < rows.length) reached.note("a rejected row");
        if (accepted.length < rows.length && trigger === "fails the statement") throw rejected;
        return accepted;
      };

      const start = (index: number): Numbering => {
        let hasCrashed = false;
        /** A crashed process never reaches the database again, and a new one replaces it. */
        const mayFail = async (): Promise<void> => {
          await delay();
          const rate = isRepaired ? 0 : failureRate;
          if (!hasCrashed && prng.chance(rate / 4)) {
            hasCrashed = true;
            reached.note("a crash");
            processes[index] = start(index);
          }
          if (hasCrashed) throw broken;
          if (prng.chance(rate)) {
            reached.note("a broken connection");
            throw broken;
          }
        };
        /** A statement can fail before or after it takes effect, and its result can be stale. */
        const query = async <T>(statement: () => T): Promise<T> => {
          await mayFail();
          const result = statement();
          await mayFail();
          return result;
        };
        const pending = (limit: number) => query(() => table.pending(limit));
        const store = (rows: readonly NumberedRow[]) =>
          query(() => {
            // A database returns rows in any order.
            const updated = table.operations.store(runTriggers(rows)).reverse();
            if (forms[index] === "table whose store returns its argument") return rows;
            return forms[index] === "table" ? updated : undefined;
          });
        const onError = (_: Error, failed: readonly RowFailure[]): void => {
          for (const { row, error } of failed) allowFault(error, row.id);
        };
        return oracle.client.numbering({
          first: 1n,
          onError,
          holdsWholeSeries: continuation === "holdsWholeSeries",
          table: {
            pending,
            store,
            read: (ids) => query(() => table.operations.read(ids).reverse()),
            highest: (key) => query(() => table.operations.highest(key)),
          },
        });
      };
      const processes: [Numbering, Numbering] = [start(0), start(1)];
      const audit = (key: string) =>
        processes[0].audit(key, async () => {
          await delay();
          const rows = table.read(key);
          await delay();
          return rows;
        });

      const callers = orders.map(async ({ tenant, process, idType, caller, argument }, id) => {
        for (let left = prng.below(8); left > 0; left--) await delay();
        const key = prefix + tenant;
        const createdAt = new Date(oracle.clock.now);
        const fields = {
          "ID and key": {},
          "pending row": { createdAt },
          "whole row": { createdAt, number: null },
        }[argument];
        const assign = async (givenKey = key): Promise<void> => {
          const row = { ...fields, id: prng.pick([id, idType(id)]), key: givenKey };
          const number = await processes[process].assign(row);
          expect(table.rows.get(String(id))?.number, "assign returns a stored number").toBe(number);
        };
        if (caller === "assigns early" || caller === "rolls back") {
          await expect(assign()).rejects.toThrow(/no number was taken|connection broke/);
        }
        if (caller === "rolls back") return;
        table.insert(idType(id), { key });
        if (caller === "mistakes the key") {
          const otherKey = keys.find((each) => each !== key);
          await expect(assign(otherKey)).rejects.toThrow(
            /pass the stored key|no number was taken|connection broke/,
          );
        }
        const allow = (error: unknown): void => allowFault(error, id);
        if (caller === "assigns" || caller === "assigns twice") await assign().catch(allow);
        if (caller === "assigns twice") await assign().catch(allow);
      });
      let isOver = false;
      const repeat = async (work: () => Promise<unknown>): Promise<void> => {
        for (; !isOver; await turn()) await work().catch(allowFault);
      };
      /** Older rows count as not granted until the oracle knows their series. */
      const isAuditable = async (key: string): Promise<boolean> =>
        key !== oldKey || (await oracle.client.peekSeq(key)) !== undefined;
      const background = [
        repeat(() => processes[0].sweep()),
        repeat(() => processes[1].sweep()),
        ...keys.map((key) =>
          repeat(async () => {
            if (await isAuditable(key)) expect((await audit(key)).problems).toEqual([]);
          }),
        ),
      ];
      await Promise.all(callers).finally(() => {
        isOver = true;
      });
      await Promise.all(background);
      isRepaired = true;
      if (isForgotten) await initialise();
      for (const key of keys) table.insert(`last of ${key}`, { key });
      expect((await processes[1].sweep()).failed).toEqual([]);

      expect(unexpected).toEqual([]);
      for (const key of keys) {
        const numbers = table.read(key).map(({ number }) => Number(number));
        expect(numbers.sort((a, b) => a - b)).toEqual(numbers.map((_, index) => index + 1));
        expect((await oracle.client.peekSeq(key))?.next).toBe(BigInt(numbers.length + 1));
        const verified = numbers.length - (key === oldKey ? olderRows : 0);
        expect(await audit(key)).toMatchObject({ status: "complete", verified });
      }
    },
  ),
  { runs: 120, timeoutMs: 240_000, afterRuns },
);
