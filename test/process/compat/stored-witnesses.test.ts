/**
 * Logs with witnesses in their first format: `application` of a single node, and `follower` of one
 * of three. Each has the orders a, free (refused), small, a again, and b, and was then closed.
 * `plain` is a single node with payments of 500, 0 (refused) and 50 cents, the order a, and 700 cents.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, expect, test } from "vitest";
import { startNode } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { unpack } from "../../support/disk/unpack.ts";
import { HandWrittenLedger, proposeOrder } from "../../support/hand-written-ledger.ts";
import { encodeCents, HandWrittenVouchers } from "../../support/hand-written-vouchers.ts";
import { runInProcess } from "../../support/in-process.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";

const locate = (path: string) => fileURLToPath(new URL(`../../${path}`, import.meta.url));

const EDITS = [
  { name: "tightened", minimumCents: 100, entries: { application: 10, follower: 11 } },
  { name: "relaxed", minimumCents: 0, entries: { application: 8, follower: 9 } },
];

const processes = new Processes();
afterEach(() => processes.end());

test("the log opens with every invoice", async () => {
  await expectWhole(unpackLog("application"));
});

test.each(EDITS)(
  "a $name rule is refused, and nothing is lost",
  async ({ minimumCents, entries }) => {
    const directory = unpackLog("application");
    const machines = { books: new HandWrittenLedger(minimumCents) };
    const run = async () => {
      const core = { snapshotEntries: 2 };
      await using node = await startNode({
        directory,
        machines,
        core,
        logger: silentLogger,
      });
      await Promise.race([node.done, node.oracle.getTs().catch(() => node.done)]);
    };
    await expect(run()).rejects.toMatchObject({
      code: "TSO_WRONG_FORMAT",
      message: expect.stringMatching(`books .*entry ${entries.application}\\b`),
    });
    await expectWhole(directory);
  },
);

test.each(EDITS)("recover refuses a $name rule", async ({ minimumCents, entries }) => {
  const directory = unpackLog("follower");
  expect(await recover(directory, minimumCents)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(`books .*entry ${entries.follower}\\b`),
  });
  expect(await recover(directory, 1)).toMatchObject({ code: 0 });
});

test("a log of 0.10.0, with the same orders and no witnesses, opens with every invoice", async () => {
  const root = processes.directory();
  unpack(locate("fixtures/released/0.10.0/application.tar.gz"), root);
  await expectWhole(join(root, "application"));
});

test.each([
  { name: "tightened", minimumCents: 100, error: "vouchers refuses entry 9," },
  { name: "relaxed", minimumCents: 0, error: "vouchers accepts entry 8," },
])("a $name rule for a command without a number is refused", async ({ minimumCents, error }) => {
  const directory = unpackLog("plain");
  await expect(pay(directory, { minimumCents })).rejects.toThrow(error);
  expect(await pay(directory, {})).toBe(1_251);
});

/** Starts a node, pays one cent, and returns the total of all payments. */
async function pay(directory: string, { minimumCents = 1 }): Promise<number> {
  const vouchers = new HandWrittenVouchers(minimumCents);
  const machines = { books: new HandWrittenLedger(), vouchers };
  await using node = await startNode({ directory, machines, logger: silentLogger });
  await Promise.race([node.done, node.oracle.getTs().catch(() => node.done)]);
  await node.machines.vouchers.propose(encodeCents(1));
  expect(node.status().problems).toEqual([]);
  return vouchers.spentCents;
}

function unpackLog(name: "application" | "follower" | "plain"): string {
  const root = processes.directory();
  unpack(locate(`fixtures/released/witness-1/${name}.tar.gz`), root);
  return join(root, name);
}

async function expectWhole(directory: string): Promise<void> {
  const books = new HandWrittenLedger();
  await using node = await startNode({ directory, machines: { books }, logger: silentLogger });
  const order = { id: "next", cents: 500 };
  await until("the node answers", () => proposeOrder(node.machines.books, order));
  expect(Object.fromEntries(books.numbers)).toEqual({ a: 0, small: 1, b: 2, next: 3 });
  expect(node.status().problems).toEqual([]);
}

function recover(directory: string, minimumCents: number) {
  const module = join(processes.directory(), "machines.mjs");
  const source = JSON.stringify(locate("support/hand-written-ledger.ts"));
  writeFileSync(
    module,
    `import { HandWrittenLedger } from ${source};
    export const machines = { books: new HandWrittenLedger(${minimumCents}) };`,
  );
  const flags = ["--nothing-is-missing", "--machines", module];
  return runInProcess(["recover", "--data-dir", directory, ...flags]);
}
