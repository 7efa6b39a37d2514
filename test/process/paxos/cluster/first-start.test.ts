/** `serve paxos` on empty directories, and the two ways to let its nodes found a cluster. */
import { existsSync, readdirSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { NEW_CLUSTER } from "../../../../src/lib/disk/foreign-files.ts";
import { runInProcess } from "../../../support/in-process.ts";
import { type Machine, Machines } from "../../../support/processes/machines.ts";

test("empty nodes wait for `tsoracle init --cluster`, which works only once", async () => {
  const { cluster, startAll, takeNumber } = await prepare(3);
  const first = cluster.node(1);
  const second = cluster.node(2);
  const remedy = `tsoracle init --cluster --data-dir ${first.directory}`;
  const initialise = ({ directory }: Machine) =>
    runInProcess(["init", "--cluster", "--data-dir", directory]);
  const expectWaiting = async (): Promise<void> => {
    expect(await first.process.logged("no-data")).toMatchObject({
      msg: expect.stringContaining(remedy),
    });
    // The other nodes warn only after five seconds, in which a cluster would have formed.
    for (const { process } of cluster.all) await process.logged("no-data");
    for (const machine of cluster.all) {
      const status = await machine.status();
      expect(status?.serving).toBe(false);
      expect(status?.log?.problems.join("\n")).toContain(
        machine === first ? remedy : `\`tsoracle init --cluster\` for node 1 at ${first.address}`,
      );
    }
    expect(await takeNumber("1s")).toMatchObject({ code: 3, stdout: "" });
  };

  startAll();
  await expectWaiting();
  expect(await runInProcess(["status", "--endpoints", cluster.endpoints.join()])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining(remedy),
  });
  expect(await initialise(second)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(`node 1 at ${first.address}`),
  });

  expect(await cluster.processes.run(remedy.split(" ").slice(1))).toMatchObject({ code: 0 });
  expect(await takeNumber()).toMatchObject({ code: 0, stdout: "0\n" });

  const refused = { code: 1, stderr: expect.stringContaining("It belongs to a cluster") };
  expect(await initialise(first), "while the node runs").toMatchObject(refused);
  for (const machine of cluster.all) await machine.stop();
  expect(await initialise(first), "while the node is stopped").toMatchObject(refused);
  expect(readdirSync(first.directory)).not.toContain(NEW_CLUSTER);

  startAll();
  expect(await takeNumber()).toMatchObject({ code: 0, stdout: "1\n" });

  for (const machine of cluster.all) {
    await machine.kill();
    machine.loseDisk();
  }
  startAll();
  await expectWaiting();
});

test.each([1, 3])(
  "--init founds a cluster of %i, and is then refused unless --require-data overrides it",
  async (count) => {
    const { cluster, argsOf, startAll, takeNumber } = await prepare(count);
    startAll("--init");
    expect(await takeNumber()).toMatchObject({ code: 0, stdout: "0\n" });
    // A node that has stored no command yet would accept the flag again.
    const readApplied = async (machine: Machine) => (await machine.status())?.log?.appliedThrough;
    const applied = (await readApplied(await cluster.waitForLeader())) ?? Number.NaN;
    for (const machine of cluster.all) {
      await expect.poll(() => readApplied(machine)).toBeGreaterThanOrEqual(applied);
    }
    for (const machine of cluster.all) await machine.stop();

    for (const machine of cluster.all) {
      expect(await machine.startExpectingExit([...argsOf(machine), "--init"])).toMatchObject({
        code: 2,
        stderr: expect.stringContaining(`${machine.directory} already has data, but --init`),
      });
    }

    startAll("--init", "--require-data");
    expect(await takeNumber()).toMatchObject({ code: 0, stdout: "1\n" });
  },
);

test("a single node without data or permission exits, and creates no files", async () => {
  const { cluster, argsOf } = await prepare(1);
  const machine = cluster.node(1);
  for (const flags of [[], ["--init", "--require-data"]]) {
    expect(await machine.startExpectingExit([...argsOf(machine), ...flags])).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(`tsoracle init --cluster --data-dir ${machine.directory}`),
    });
    expect(existsSync(machine.directory)).toBe(false);
  }
});

async function prepare(count: number) {
  const cluster = await Machines.of(count);
  onTestFinished(() => cluster.end());
  const list = (addressOf: (machine: Machine) => string): string =>
    cluster.all.map((machine) => `${machine.number}=${addressOf(machine)}`).join();
  const argsOf = ({ number }: Machine): readonly string[] => [
    ...["--node-id", `${number}`, "--peers", list(({ address }) => address)],
    ...["--tso-peers", list(({ endpoint }) => endpoint)],
  ];
  const startAll = (...flags: readonly string[]): void => {
    for (const machine of cluster.all) machine.start([...argsOf(machine), ...flags]);
  };
  const takeNumber = (timeout = "60s") =>
    runInProcess([
      ...["seq", "next", "invoices"],
      ...["--endpoints", cluster.endpoints.join(), "--timeout", timeout],
    ]);
  return { cluster, argsOf, startAll, takeNumber };
}
