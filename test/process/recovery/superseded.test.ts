/** An old node of `serve paxos` comes back after `tsoracle recover`. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Machines } from "../../support/processes/machines.ts";

test("an old node ends, does not start again, and its data can still be read", async () => {
  const cluster = await Machines.of(2);
  onTestFinished(() => cluster.end());
  const survivor = cluster.node(1);
  const old = cluster.node(2);
  cluster.found(2);
  await cluster.waitForLeader();
  await Promise.all([survivor.kill(), old.kill()]);
  const recovery = await cluster.processes.run([
    "recover",
    "--data-dir",
    survivor.directory,
    "--skip",
    "9",
  ]);
  expect(recovery.code, recovery.stderr).toBe(0);
  survivor.start();
  const marker = join(old.directory, "SUPERSEDED");
  for (const _ of ["it meets the survivor", "it finds the marker"]) {
    expect(await old.startExpectingExit()).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(`${marker} prevents the node from starting`),
    });
    await survivor.kill();
  }
  const doctor = await cluster.processes.run(["doctor", "--data-dir", old.directory]);
  expect(doctor).toMatchObject({ code: 1, stdout: expect.stringContaining(marker) });
  const exported = await cluster.processes.run(["export", "-", "--data-dir", old.directory]);
  expect(exported.code, exported.stderr).toBe(0);
});
