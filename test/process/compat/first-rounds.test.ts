/**
 * A rolling upgrade while a machine has had no round of effects. Until that round, the previous
 * release sends messages that this build drops.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import * as present from "../../../src/app/index.ts";
import { type LogFields, silentLogger } from "../../../src/lib/base/logger.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { locateModule, unpackReleasedBuild } from "../../support/processes/released-build.ts";

type Build = typeof present;

const define = ({ defineMachine, table }: Build, key: string) =>
  defineMachine({
    state: { rows: table<bigint, boolean>() },
    commands: {
      issue({ rows }, _, tx) {
        const number = tx.nextNumber(key, { first: 1n });
        rows.set(number, true);
        return number;
      },
    },
  });
type Node = present.AppNode<Record<"ledger" | "added", ReturnType<typeof define>>>;

const WAIT = { timeout: 60_000 };
const countTo = (last: number) => Array.from({ length: last }, (_, index) => BigInt(index + 1));

async function createCluster() {
  const root = mkdtempSync(join(tmpdir(), "first-rounds-"));
  const nodes = new Map<number, Node>();
  onTestFinished(async () => {
    await Promise.all([...nodes.values()].map((node) => node.close()));
    rmSync(root, { recursive: true });
  });
  const command = unpackReleasedBuild(join(root, "previous"));
  const previous: Build = await import(locateModule(command, "app/index.js"));
  const peers = (await reservePorts(3)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
  const dropped: LogFields[] = [];
  const onLine = (level: string) => (fields: LogFields) => {
    if (fields["event"] === "app-message-dropped") dropped.push({ level, ...fields });
  };
  const logger = { ...silentLogger, debug: onLine("debug"), warn: onLine("warn") };
  const node = (id: number): Node => nodes.get(id) ?? expect.unreachable();

  async function stop(id: number): Promise<void> {
    await nodes.get(id)?.close();
    nodes.delete(id);
  }

  async function start(id: number, build: Build, names: readonly string[], options: object = {}) {
    await stop(id);
    const machines = Object.fromEntries(names.map((name) => [name, define(build, name)]));
    const directory = join(root, `${id}`);
    const common = { directory, id, peers, machines, logger, deadlineMs: WAIT.timeout };
    nodes.set(id, (await build.startNode({ ...common, ...options })) as Node);
  }

  async function elect(id: number): Promise<void> {
    const isLeader = (each: Node) => each.status().role === "leader";
    const transfer = async () => {
      const leader = [...nodes.values()].find(isLeader);
      if (leader !== node(id)) await leader?.log.transferLeadership({ to: node(id).log.node });
      return isLeader(node(id));
    };
    await expect.poll(transfer, WAIT).toBe(true);
  }

  return { previous, dropped, node, start, stop, elect };
}

test("a new machine is refused and then activated, whichever release leads", async () => {
  const { previous, dropped, node, start, elect } = await createCluster();
  const both = ["ledger", "added"];
  await Promise.all([1, 2, 3].map((id) => start(id, previous, ["ledger"])));
  const numbers = [await node(1).machines.ledger.issue()];
  await start(1, present, both);
  await start(2, previous, both);
  for (const leader of [2, 1]) {
    await elect(leader);
    for (const id of [1, 2]) {
      numbers.push(await node(id).machines.ledger.issue());
      await expect(node(id).machines.added.issue()).rejects.toMatchObject({
        code: "TSO_NOT_ACTIVE",
      });
    }
  }
  expect(numbers).toEqual(countTo(5));
  await expect.poll(() => dropped[0], WAIT).toMatchObject({ peer: 2 });

  await start(3, previous, both);
  const added: bigint[] = [];
  for (const id of [1, 2, 3]) {
    await node(id).waitFor(() => node(id).status().machines[1]?.version === 1);
    added.push(await node(id).machines.added.issue());
  }
  expect(added).toEqual(countTo(3));
  expect(dropped.filter(({ level }) => level !== "debug")).toEqual([]);
}, 180_000);

test("a cluster that logs inputs loses no call, and switches once this build leads", async () => {
  const { previous, node, start, stop, elect } = await createCluster();
  const inputs = { replication: "inputs" };
  await Promise.all([1, 2, 3].map((id) => start(id, previous, ["ledger"], inputs)));
  const numbers = [await node(1).machines.ledger.issue()];
  await elect(2);
  await start(1, present, ["ledger"]);
  numbers.push(await node(1).machines.ledger.issue());
  expect(node(1).status().machines).toMatchObject([{ canEditCommands: false }]);

  // A node that has not heard from a member sends its calls in the older message.
  await Promise.all([stop(1), stop(3)]);
  await start(2, previous, ["ledger"], inputs);
  const waiting = [node(2).machines.ledger.issue()];
  await start(1, present, ["ledger"]);
  let isElected = false;
  const load = [1, 2, 2].map(async (id) => {
    while (!isElected) numbers.push(await node(id).machines.ledger.issue());
  });
  await elect(1);
  isElected = true;
  await Promise.all(load);
  numbers.push(...(await Promise.all(waiting)));
  await elect(2);
  await start(3, present, ["ledger"]);
  for (const id of [1, 2, 3]) numbers.push(await node(id).machines.ledger.issue());

  expect(numbers.toSorted((a, b) => Number(a - b))).toEqual(countTo(numbers.length));
  for (const id of [1, 2, 3]) {
    await node(id).waitFor(() => node(id).status().machines[0]?.canEditCommands);
    const keys = await node(id).read(({ ledger }) => ledger.rows.keys());
    expect([keys, node(id).status().problems]).toEqual([countTo(numbers.length), []]);
  }
}, 180_000);
