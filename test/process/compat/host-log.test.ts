import { afterAll, expect, onTestFinished, test } from "vitest";
import * as present from "../../../src/index.ts";
import { Journal } from "../../support/host-log/hosts.ts";
import { LossyLog } from "../../support/host-log/lossy-log.ts";
import { locateModule, unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

const command = unpackReleasedBuild(processes.directory(), "faf2f50f");
const released: typeof present = await import(locateModule(command, "index.js"));

async function start(build: typeof present, backend: present.LogBackend, init = false) {
  const journal = new Journal();
  const machine = build.envelope({ oracle: new build.OracleMachine(), journal });
  const log = await build.openHostLog({
    backend,
    machine,
    node: 1,
    init,
    electionTimeoutMs: Number.POSITIVE_INFINITY,
  });
  onTestFinished(() => log.close());
  const write = async (text: string) => {
    await log.lead();
    await build.channel(log, "journal").propose(Buffer.from(text));
    await log.compact();
  };
  return { log, journal, write };
}

test("both builds share entries and snapshots, until a recovery stops 0.4.0", async () => {
  const shared = new LossyLog(() => 2);
  const backend = shared.connect(false);
  const old = await start(released, backend, true);
  await old.write("a");
  const upgraded = await start(present, backend);
  await upgraded.write("b");
  await old.write("c");
  await upgraded.write("d");
  expect((await start(released, backend)).journal.texts).toEqual([..."abcd"]);

  const oracle = new present.OracleMachine();
  const recovered = shared.connect(false);
  await present.recoverHostLog({
    backend: recovered,
    snapshot: await upgraded.log.backup(),
    oracle,
    machine: present.envelope({ oracle, journal: new Journal() }),
    sequences: {},
    electionTimeoutMs: 300,
  });
  await expect(old.log.done).rejects.toThrow("TSO_STORAGE");
  const { last } = shared;
  await expect(start(released, recovered)).rejects.toThrow("TSO_WRONG_FORMAT");
  expect(shared.last).toBe(last);
  expect((await start(present, recovered)).journal.texts).toEqual([..."abcd"]);
});
