/** The previous release keeps the keys of reserved sequences, but neither adds nor enforces them. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import * as present from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { runInProcess } from "../../support/in-process.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { locateModule, unpackReleasedBuild } from "../../support/processes/released-build.ts";

type Build = typeof present;

const define = ({ defineMachine }: Build) =>
  defineMachine({
    state: {},
    commands: { sell: (_, __: undefined, tx) => tx.nextNumber("tickets", { first: 1n }) },
  });
type Node = present.AppNode<{ box: ReturnType<typeof define> }>;

const WAIT = { timeout: 60_000 };
const RESERVED = "belongs to the commands of machine box";

test("replicas of both releases agree, and a reservation outlasts a rollback", async () => {
  const root = mkdtempSync(join(tmpdir(), "reserved-"));
  const nodes = new Map<number, Node>();
  onTestFinished(async () => {
    await Promise.all([...nodes.values()].map((each) => each.close()));
    rmSync(root, { recursive: true });
  });
  const previous: Build = await import(
    locateModule(unpackReleasedBuild(join(root, "previous")), "app/index.js")
  );
  const addresses = (await reservePorts(5)).map((port) => `127.0.0.1:${port}`);
  const [listen = "", httpListen = "", ...members] = addresses;
  const peers = members.map((address, at) => `${at + 1}=${address}`).join();
  const node = (id: number): Node => nodes.get(id) ?? expect.unreachable();
  const start = async (id: number, build: Build) => {
    await nodes.get(id)?.close();
    const started = await build.startNode({
      directory: join(root, `${id}`),
      id,
      peers,
      machines: { box: define(build) },
      oracle: id === 1 ? { listen, httpListen } : {},
      logger: silentLogger,
      deadlineMs: WAIT.timeout,
    });
    nodes.set(id, started);
  };
  const electFirst = () => {
    const transfer = async () => {
      const leader = [...nodes.values()].find((each) => each.status().role === "leader");
      if (leader !== node(1)) await leader?.log.transferLeadership({ to: node(1).log.node });
      return node(1).server.serving.state.type;
    };
    return expect.poll(transfer, WAIT).toBe("serving");
  };

  await Promise.all([1, 2, 3].map((id) => start(id, previous)));
  await node(1).read(() => undefined);
  await start(1, present);
  for (const id of [1, 2, 3]) expect(await node(id).machines.box.sell(undefined)).toBe(BigInt(id));
  const listLastChecks = () =>
    [...nodes.values()].map((each) => {
      const { isChecked, checks } = each.parts.application.findMachine("box").machine.state;
      return isChecked ? JSON.stringify(checks.at(-1)) : each;
    });
  await expect.poll(() => new Set(listLastChecks()).size, WAIT).toBe(1);

  // The second snapshot is written by the previous release, from what it has read in the first.
  for (const build of [previous, present]) {
    await node(1).oracle.getSeq("other");
    await node(1).log.snapshot({ deadlineMs: WAIT.timeout });
    await start(1, build);
    await electFirst();
    expect(node(1).status().machines[0]?.problems).toEqual([]);
  }
  await expect(node(2).oracle.getSeq("tickets")).rejects.toThrow(RESERVED);
  const response = await fetch(`http://${httpListen}/v1/sequences/tickets/next`, {
    method: "POST",
    headers: { "idempotency-key": "order" },
  });
  expect([response.status, await response.text()]).toEqual([
    400,
    expect.stringContaining(RESERVED),
  ]);
  const { stderr } = await runInProcess(["seq", "next", "tickets", "--endpoints", listen]);
  expect(stderr).toContain(RESERVED);
  expect(await node(3).machines.box.sell(undefined)).toBe(4n);
}, 180_000);
