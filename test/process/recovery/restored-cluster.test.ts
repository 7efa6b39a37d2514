/** The backup of a `serve paxos` cluster is restored, although two old nodes still have their data. */
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { peerFlagsOf } from "../../support/member-certificates.ts";
import { type Machine, Machines } from "../../support/processes/machines.ts";
import { nightlyOnly } from "../../support/seeds.ts";

// The tests run concurrently, because a restored node spends most of each on listening for old ones.
const clusters: Machines[] = [];
afterAll(() => Promise.all(clusters.map((cluster) => cluster.end())));

/** Node 1 has lost its disk after number 0 was granted. The restored data continues at 101. */
async function restoreAfterLoss(flags: readonly string[] = []) {
  const cluster = await Machines.of(4, flags);
  clusters.push(cluster);
  const run = async (...args: string[]) => {
    const { code, stderr } = await cluster.processes.run(args);
    expect(code, stderr).toBe(0);
  };
  cluster.found(3);
  const leader = await cluster.waitForLeader();
  expect(await takeNumber(cluster.all.slice(0, 3))).toBe(0n);
  const backup = join(cluster.processes.directory(), "oracle.backup");
  await run("backup", backup, "--endpoints", leader.endpoint);
  await cluster.node(1).kill();
  cluster.node(1).loseDisk();
  const restore = async () => {
    const directory = cluster.processes.directory();
    await run("import", backup, "--data-dir", directory, "--skip", "100");
    return directory;
  };
  return { cluster, backup, restore, old: [cluster.node(2), cluster.node(3)] };
}

function moveFlags({ address, endpoint }: Machine, from: string) {
  return [
    ...["--node-id", "1", "--peers", `1=${address}`, "--tso-peers", `1=${endpoint}`],
    ...["--move-from", from],
  ];
}

async function takeNumber(machines: readonly Machine[]) {
  const endpoints = machines.map(({ endpoint }) => endpoint);
  await using client = OracleClient.connect(endpoints, { deadlineMs: 60_000 });
  return (await client.getSeq("invoices")).start;
}

test.concurrent("old nodes that return stop, also if a single server ran on the restored data first", async () => {
  const { cluster, restore, old } = await restoreAfterLoss();
  await Promise.all(old.map((each) => each.kill()));
  const first = cluster.node(1);
  const restored = await restore();
  const flags = ["--state-dir", restored, "--listen", first.endpoint];
  const single = cluster.processes.start(["serve", "file", ...flags]);
  expect(await takeNumber([first])).toBe(101n);
  await single.stop();
  first.start(moveFlags(first, restored));
  expect(await takeNumber([first])).toBe(102n);

  for (const ended of await Promise.all(old.map((each) => each.startExpectingExit()))) {
    expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining("SUPERSEDED") });
  }
  expect(await takeNumber([first])).toBe(103n);

  // The error describes the way back, for a restore that was only a test.
  await first.kill();
  for (const each of old) {
    expect(each.process.stderr).toContain("delete any SUPERSEDED file");
    rmSync(join(each.directory, "SUPERSEDED"));
    each.start();
  }
  expect(await takeNumber(old)).toBe(1n);
});

test.concurrent("a running cluster is neither replaced, nor disturbed by a rehearsal at another address", async () => {
  const { cluster, restore, old } = await restoreAfterLoss();
  const first = cluster.node(1);
  const restored = await restore();
  const refusal = await first.startExpectingExit(moveFlags(first, restored));
  expect(refusal).toMatchObject({ code: 2, stderr: expect.stringContaining("still running at") });
  for (const { address } of old) expect(refusal.stderr).toContain(address);
  expect(existsSync(first.directory)).toBe(false);
  expect(await takeNumber(old)).toBe(1n);

  const spare = cluster.node(4);
  spare.start(moveFlags(spare, await restore()));
  expect(await takeNumber([spare])).toBe(101n);
  expect(await takeNumber(old)).toBe(2n);
  const both = [spare, ...old].map(({ endpoint }) => endpoint).join(",");
  expect(await cluster.processes.run(["status", "--endpoints", both])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("can grant the same numbers"),
  });
});

test.each([
  ["TLS", peerFlagsOf("node")],
  ...nightlyOnly<[string, readonly string[]]>(
    ["plaintext", []],
    ["TLS and grpc-js", [...peerFlagsOf("node"), "--peer-transport", "grpc-js"]],
  ),
])(
  "a node that joins a rehearsal at a member's address stops no node, with %s",
  async (_, flags) => {
    const { cluster, restore, old } = await restoreAfterLoss(flags);
    const spare = cluster.node(4);
    const joiner = cluster.node(1);
    spare.start(moveFlags(spare, await restore()));
    joiner.join(spare.address);
    for (const { endpoint } of [joiner, ...old]) {
      await expect
        .poll(() => cluster.processes.run(["status", "--json", "--endpoints", endpoint]))
        .toMatchObject({ stdout: expect.stringContaining("restored from its backup") });
    }
    expect(await takeNumber(old)).toBe(1n);
    expect(await takeNumber([spare])).toBe(101n);
  },
);

test.concurrent("refused data stays refused after the old nodes stop, until its marker is deleted", async () => {
  const { cluster, backup, restore, old } = await restoreAfterLoss();
  const first = cluster.node(1);
  const restored = await restore();
  const marker = join(restored, "RESTORE-REFUSED");
  const refusal = { code: 2, stderr: expect.stringContaining(marker) };
  expect(await first.startExpectingExit(moveFlags(first, restored))).toMatchObject(refusal);
  await Promise.all(old.map((each) => each.kill()));

  const run = (...args: string[]) => cluster.processes.run([...args, "--data-dir", restored]);
  expect(await run("doctor")).toMatchObject({ ...refusal, code: 1 });
  expect(await run("import", backup, "--skip", "100")).toMatchObject(refusal);
  expect(await first.startExpectingExit(moveFlags(first, restored))).toMatchObject(refusal);
  const single = ["serve", "file", "--state-dir", restored, "--listen", first.endpoint];
  expect(await cluster.processes.run(single)).toMatchObject(refusal);
  expect(await run("seq", "list")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("101"),
  });

  rmSync(marker);
  first.start(moveFlags(first, restored));
  expect(await takeNumber([first])).toBe(101n);
});

test.concurrent("a second restore of one backup does not replace the running result of the first", async () => {
  const { cluster, restore, old } = await restoreAfterLoss();
  await Promise.all(old.map((each) => each.kill()));
  const first = cluster.node(1);
  const spare = cluster.node(4);
  first.start(moveFlags(first, await restore()));
  expect(await takeNumber([first])).toBe(101n);
  spare.join(first.address);
  await spare.memberId();
  await spare.kill();
  spare.loseDisk();

  expect(await spare.startExpectingExit(moveFlags(spare, await restore()))).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(`still running at ${first.address}`),
  });
  expect(await takeNumber([first])).toBe(102n);
});
