/** Nodes of earlier releases and of this build on one host's log. */
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { embedMachines } from "../../../src/app/index.ts";
import * as present from "../../../src/index.ts";
import { ledger, listMessages, readInvoices } from "../../support/host-log/defined-ledger.ts";
import { Journal } from "../../support/host-log/hosts.ts";
import { LossyLog } from "../../support/host-log/lossy-log.ts";
import { locateModule, unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

const OPTIONS = { node: 1, electionTimeoutMs: Number.POSITIVE_INFINITY };
const v040 = await load("0.4.0");
const v060 = await load("0.6.0");

function load(release: "0.4.0" | "0.6.0"): Promise<typeof present> {
  return import(locateModule(unpackReleasedBuild(processes.directory(), release), "index.js"));
}

async function start(
  build: typeof present,
  backend: present.LogBackend,
  init = false,
  others: Record<string, present.StateMachine> = {},
) {
  const journal = new Journal();
  const machine = build.envelope({ oracle: new build.OracleMachine(), journal, ...others });
  const log = await build.openHostLog({ ...OPTIONS, backend, machine, init });
  onTestFinished(() => log.close());
  const write = async (text: string) => {
    await log.lead();
    await build.channel(log, "journal").propose(Buffer.from(text));
    await log.compact();
  };
  return { log, journal, write };
}

async function startEmbedded(backend: present.LogBackend) {
  const embedded = embedMachines({ ledger, journal: new Journal() });
  const log = await present.openHostLog({
    ...OPTIONS,
    node: 2,
    backend,
    machine: embedded.machine,
  });
  const app = await embedded.start(log);
  onTestFinished(app.close);
  return { log, app };
}

test("both builds share entries and snapshots, until a recovery stops 0.4.0", async () => {
  const shared = new LossyLog(() => 2);
  const backend = shared.connect(false);
  const old = await start(v040, backend, true);
  await old.write("a");
  const upgraded = await start(present, backend);
  await upgraded.write("b");
  await old.write("c");
  await upgraded.write("d");
  expect((await start(v040, backend)).journal.texts).toEqual([..."abcd"]);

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
  await expect(start(v040, recovered)).rejects.toThrow("TSO_WRONG_FORMAT");
  expect(shared.last).toBe(last);
  expect((await start(present, recovered)).journal.texts).toEqual([..."abcd"]);
});

test.each([
  ["without embedMachines", (backend: present.LogBackend) => start(present, backend)],
  ["whose defined machine is unused", startEmbedded],
])("a log %s gets no new record, and rolls back to 0.6.0", async (_, upgrade) => {
  const shared = new LossyLog(() => 2);
  const backend = { ...shared.connect(false), trim: async () => undefined };
  const old = await start(v060, backend, true);
  await old.write("a");
  const leader = await upgrade(backend);
  const follower = await upgrade(backend);
  await leader.log.lead();
  if ("app" in follower) expect(await readInvoices(follower.app)).toEqual([]);
  if ("app" in leader) {
    const { serving } = leader.app.server;
    await expect.poll(() => serving.getTs(1), { timeout: 30_000 }).toMatchObject({ ok: true });
  }
  const journal = present.channel(leader.log, "journal");
  await journal.propose(Buffer.from("b"));
  await leader.log.compact();
  await journal.propose(Buffer.from("c"));
  for (const { log } of [follower, leader]) await log.close();

  const rolledBack = await start(v060, backend);
  await rolledBack.write("d");
  await old.log.barrier();
  expect(listMessages(shared.entries)).toEqual([]);
  expect(rolledBack.journal.texts).toEqual([..."abcd"]);
  expect(old.journal.lines).toEqual(rolledBack.journal.lines);
});

describe.each([false, true])("0.6.0, with a hand-written namesake: %s,", (hasNamesake) => {
  test.each([
    ["channel", /TSO_WRONG_FORMAT.*is for channel defined-ledger/],
    ["snapshot", /TSO_WRONG_FORMAT.*snapshot.*defined-ledger/],
    ["message", /TSO_WRONG_FORMAT.*an entry on a host's log/],
  ])("stops at the %s of a defined machine, and skips nothing", async (obstacle, error) => {
    const backend = new LossyLog(() => 2).connect(false);
    const first = await start(v060, backend, true);
    await first.write("before");
    await first.log.close();
    const namesakes = [new Journal(), new Journal()] as const;
    const startOld = (namesake: Journal) =>
      start(v060, backend, false, hasNamesake ? { ledger: namesake } : {});
    const old = await startOld(namesakes[0]);
    const stopped = old.log.done.catch(String);
    const leader = await startEmbedded(backend);
    await leader.log.lead();
    const caller = obstacle === "message" ? await startEmbedded(backend) : leader;
    expect(await caller.app.machines.ledger.issue("a")).toBe(1n);
    await present.channel(leader.log, "journal").propose(Buffer.from("after"));

    await expect(old.log.barrier()).rejects.toThrow();
    expect(await stopped).toMatch(obstacle === "snapshot" ? "TSO_WRONG_FORMAT" : error);
    expect(old.journal.texts).toEqual(["before"]);
    if (obstacle === "snapshot") await leader.log.compact();
    for (const { app } of [caller, leader]) await app.close();
    await expect(startOld(namesakes[1])).rejects.toThrow(error);
    expect(namesakes.flatMap(({ texts }) => texts)).toEqual([]);

    const { app, log } = await startEmbedded(backend);
    await log.lead();
    await app.machines.ledger.issue("b");
    expect(await readInvoices(app)).toEqual(["1 a", "2 b"]);
  });
});
