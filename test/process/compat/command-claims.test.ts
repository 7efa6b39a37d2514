/** The previous release, which has no claims of commands, must refuse one or stop at it. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import * as present from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { locateModule, unpackReleasedBuild } from "../../support/processes/released-build.ts";

type Build = typeof present;

const define = ({ defineMachine, table }: Build) =>
  defineMachine({
    state: { receipts: table<number, boolean>() },
    feed: { retentionBytes: 16_000_000 },
    commands: {
      pay({ receipts }, _, tx) {
        const number = Number(tx.nextNumber("receipts", { first: 1n }));
        receipts.set(number, true);
        return number;
      },
      count: ({ receipts }) => receipts.size,
    },
  });
type Node = present.AppNode<{ till: ReturnType<typeof define> }>;

const WAIT = { timeout: 60_000 };
const IDS = [1, 2, 3];
const countTo = (last: number) => Array.from({ length: last }, (_, index) => index + 1);

async function prepare() {
  const root = mkdtempSync(join(tmpdir(), "command-claims-"));
  const nodes = new Map<number, Node>();
  onTestFinished(async () => {
    await Promise.all([...nodes.values()].map((node) => node.close()));
    rmSync(root, { recursive: true });
  });
  const command = unpackReleasedBuild(join(root, "previous"));
  const previous: Build = await import(locateModule(command, "app/index.js"));
  async function start(id: number, build: Build, options: object): Promise<Node> {
    await nodes.get(id)?.close();
    const common = { directory: join(root, `${id}`), machines: { till: define(build) } };
    const limits = { logger: silentLogger, deadlineMs: WAIT.timeout };
    const node = await build.startNode({ ...common, ...limits, ...options });
    nodes.set(id, node);
    return node;
  }
  return { root, previous, start, node: (id: number) => nodes.get(id) ?? expect.unreachable() };
}

test("an upgrade under load keeps the numbers dense, and claims wait for its last member", async () => {
  const { previous, start, node } = await prepare();
  const peers = (await reservePorts(3)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
  const numbers: number[] = [];
  const consumed = new Set<string>();
  /** Ends the caller of a node, once its last call has returned. */
  const stopCalls = new Map<number, () => Promise<void>>();

  async function deploy(id: number, build: Build): Promise<void> {
    await stopCalls.get(id)?.();
    const { machines } = await start(id, build, { id, peers });
    const onChange: present.ConsumerHandler<ReturnType<typeof define>["state"]> = ({ writes }) => {
      for (const { table, key } of writes) consumed.add(`${table} ${key}`);
    };
    node(id).consume("till", "mail", onChange, { from: "start" });
    let isCalling = true;
    const calling = (async () => {
      while (isCalling) numbers.push(await machines.till.pay());
    })();
    calling.catch(() => undefined); // `stopCalls` reports it.
    stopCalls.set(id, () => {
      isCalling = false;
      return calling;
    });
  }

  async function lead(id: number): Promise<void> {
    const isLeader = (each: Node) => each.status().role === "leader";
    const transfer = async () => {
      const leader = IDS.map(node).find(isLeader);
      if (leader !== node(id)) await leader?.log.transferLeadership({ to: node(id).log.node });
      return isLeader(node(id));
    };
    await expect.poll(transfer, WAIT).toBe(true);
    const goal = numbers.length + 30;
    await expect.poll(() => numbers.length, WAIT).toBeGreaterThan(goal);
  }

  const payClaimed = (id: number) => node(id).machines.till.pay(undefined, { claim: "order-1" });
  await Promise.all(IDS.map((id) => deploy(id, previous)));
  await lead(1);
  for (const id of [1, 2]) {
    await deploy(id, present);
    for (const leader of [3, id]) {
      await lead(leader);
      await expect(payClaimed(id)).rejects.toMatchObject({
        code: "TSO_NOT_ACTIVE",
        detail: expect.stringMatching(/0\.12\.0 .*node .*3/),
      });
    }
  }
  // A refused claim does not end a rollback.
  await deploy(2, previous);
  await lead(2);
  for (const id of [2, 3]) await deploy(id, present);
  await lead(3);
  const claimed = await Promise.all(IDS.map(payClaimed));
  await lead(1);
  const number = await payClaimed(2);
  expect(claimed).toEqual([number, number, number]);

  for (const stop of stopCalls.values()) await stop();
  const all = countTo(numbers.length + 1);
  expect([...numbers, number].toSorted((a, b) => a - b)).toEqual(all);
  expect(await node(1).read(({ till }) => till.receipts.keys())).toEqual(all);
  await expect.poll(() => [...consumed], WAIT).toEqual(all.map((each) => `receipts ${each}`));
}, 240_000);

test.each(["pay", "count"] as const)(
  "the previous release neither opens nor restores the claim of a call of %s",
  async (command) => {
    const { root, previous, start } = await prepare();
    const archive = join(root, "archive");
    const node = await start(1, present, { init: true, archive: { directory: archive } });
    await expect.poll(() => node.status().archive?.ranges.length, WAIT).toBeGreaterThan(0);
    await node.machines.till[command](undefined, { claim: "order-1" });
    await node.close();
    const stopped = { code: "TSO_WRONG_FORMAT" };
    const directory = join(root, "restored");
    await expect(previous.restoreBackup({ archive, directory, skip: 0 })).rejects.toMatchObject(
      stopped,
    );
    const opened = start(1, previous, {}).then(({ done }) => done);
    await expect(opened).rejects.toMatchObject(stopped);
  },
  120_000,
);
