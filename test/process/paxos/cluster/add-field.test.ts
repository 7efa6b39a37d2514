/** Follows "Add a field" of the upgrade guide, with the manual's code on real disks and sockets. */
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { type AppNode, defineMachine, startNode, table } from "../../../../src/app/index.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { permitCluster } from "../../../support/first-start.ts";
import { findSamples, ROOT, readFile } from "../../../support/manual.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { isNightly } from "../../../support/seeds.ts";
import { until } from "../../../support/until.ts";

const ROWS = isNightly ? 100_000 : 20_000;
/** The guide's backfill takes 1,000 rows at a time. */
const BACKFILL_BATCHES = ROWS / 1_000;
const BATCH = 2_000;
const IDS = [1, 2, 3];

type Order = { id: string; cents: number; currency?: string };
type Invoice = Order & { issuedAt: Date };

async function importSample(root: string, page: string, heading: string) {
  const [, section = ""] = readFile(`docs/guides/${page}.md`).split(`# ${heading}\n`);
  const source = findSamples(section)[0]?.source ?? "";
  const file = join(root, `${page}.ts`);
  writeFileSync(file, source.replace("tsoracle/app", join(ROOT, "src/app/index.ts")));
  return import(file);
}

test(`a field is added to ${ROWS} rows under load, and only calls that require it are refused`, async () => {
  const processes = new Processes();
  const root = processes.directory();
  symlinkSync(join(ROOT, "node_modules"), join(root, "node_modules"));
  const before = await importSample(root, "commands", "Validate inputs");
  const after = await importSample(root, "application-upgrades", "Add a field");
  const issue: (state: object, order: Order, tx: object) => bigint = before.ledger.commands.issue;
  const old = defineMachine({
    state: { invoices: table<bigint, Invoice>() },
    commands: {
      issue,
      issueMany: (state, orders: Order[], tx) => ({
        numbers: orders.map((order) => issue(state, order, tx)),
        issuedAt: tx.now,
      }),
    },
  });
  type Node = AppNode<{ ledger: typeof old }>;

  const peers = (await reservePorts(3)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
  const expected = new Map<bigint, Invoice>();
  const refused: string[] = [];
  const failures: unknown[] = [];
  const members = new Map<number, { node: Node; served: number; drain(): Promise<unknown> }>();
  let orders = 0;
  let upgraded = 0;
  onTestFinished(async () => {
    await Promise.all([...members.values()].flatMap(({ node, drain }) => [drain(), node.close()]));
    await processes.end();
  });

  function acknowledge(number: bigint, { id, cents, currency = "EUR" }: Order, issuedAt: Date) {
    expect(expected.has(number), `number ${number} is repeated`).toBe(false);
    expected.set(number, { id, issuedAt, cents, currency });
  }

  async function serve(node: Node, isNew: boolean, fields: Partial<Order>): Promise<void> {
    const order = { id: `order-${++orders}`, cents: orders, ...fields };
    const mayBeRefused = order.currency !== undefined && upgraded < IDS.length;
    let number: bigint;
    try {
      number = await (isNew ? after.issue(node, order) : node.machines.ledger.issue(order));
    } catch (error) {
      if (!mayBeRefused || Object(error).code !== "TSO_NOT_ACTIVE") throw error;
      refused.push(order.id);
      return;
    }
    const row = await node.read(({ ledger }) => ledger.invoices.get(number));
    acknowledge(number, order, row?.issuedAt ?? expect.fail(`invoice ${number} is missing`));
    expect({ currency: "EUR", ...row }).toEqual(expected.get(number));
  }

  async function start(id: number, ledger: typeof old): Promise<Node> {
    const directory = join(root, `${id}`);
    const node = await startNode({
      directory,
      id,
      peers,
      machines: { ledger },
      logger: silentLogger,
    });
    const isNew = ledger !== old;
    let isServing = true;
    const drain = (): Promise<unknown> => {
      isServing = false;
      return load;
    };
    const member = { node, served: 0, drain };
    const load = (async () => {
      for (; isServing; member.served++) {
        await Promise.all([
          serve(node, isNew, {}),
          serve(node, isNew, isNew ? { currency: "GBP" } : {}),
        ]);
      }
    })().catch((error) => failures.push(error));
    members.set(id, member);
    return node;
  }

  async function expectAllServe(): Promise<void> {
    for (const member of members.values()) {
      const goal = member.served + 5;
      await until("a node serves", () => member.served >= goal || failures[0]);
    }
    expect(failures).toEqual([]);
  }

  permitCluster(join(root, "1"));
  let [node] = await Promise.all([start(1, old), start(2, old), start(3, old)]);
  for (let from = 0; from < ROWS; from += BATCH) {
    const batch = Array.from({ length: BATCH }, (_, n) => ({ id: `${from + n}`, cents: n + 1 }));
    const { numbers, issuedAt } = await node.machines.ledger.issueMany(batch);
    for (const [n, number] of numbers.entries()) {
      acknowledge(number, { id: `${from + n}`, cents: n + 1 }, issuedAt);
    }
  }

  // The leader is last, so that old code receives the calls of both upgraded nodes.
  const rank = (id: number) => Number(members.get(id)?.node.status().role === "leader");
  for (const id of IDS.toSorted((a, b) => rank(a) - rank(b))) {
    await members.get(id)?.drain();
    await members.get(id)?.node.close();
    node = await start(id, after.ledger);
    await expectAllServe();
    upgraded++;
  }
  const sizeBefore = expected.size;
  await after.backfill(node);
  expect(expected.size - sizeBefore, "calls between the batches").toBeGreaterThan(
    BACKFILL_BATCHES / 2,
  );
  await Promise.all([...members.values()].map(({ drain }) => drain()));

  expect(failures).toEqual([]);
  expect(refused).not.toEqual([]);
  for (const { node } of members.values()) {
    const rows = await node.read(({ ledger }) => ledger.invoices.entries());
    expect(rows.length).toBe(expected.size);
    expect(rows.find(([id, row]) => !isDeepStrictEqual(row, expected.get(id)))).toBeUndefined();
  }
  const numbers = [...expected.keys()].map(Number).sort((a, b) => a - b);
  expect(numbers.find((number, index) => number !== index + 1)).toBeUndefined();
});
