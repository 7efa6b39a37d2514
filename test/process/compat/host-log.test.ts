/** This build on a host's log that an earlier release has written, or that the previous one shares. */
import { afterAll, expect, onTestFinished, test } from "vitest";
import { embedMachines } from "../../../src/app/index.ts";
import * as present from "../../../src/index.ts";
import journalLog from "../../fixtures/released/0.4.0/host-log.json" with { type: "json" };
import embeddedLog from "../../fixtures/released/0.7.0/host-log.json" with { type: "json" };
import { fromHex } from "../../support/decoding.ts";
import { ledger, readInvoices } from "../../support/host-log/defined-ledger.ts";
import { Journal } from "../../support/host-log/hosts.ts";
import { LossyLog } from "../../support/host-log/lossy-log.ts";
import { locateModule, unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

const OPTIONS = { node: 1, electionTimeoutMs: Number.POSITIVE_INFINITY };

test("both builds share entries and snapshots, until a recovery stops the previous one", async () => {
  const command = unpackReleasedBuild(processes.directory());
  const previous: typeof present = await import(locateModule(command, "index.js"));
  const shared = new LossyLog(() => 2);
  const backend = shared.connect(false);
  const old = await start(previous, backend, true);
  await old.write("a");
  const upgraded = await start(present, backend);
  await upgraded.write("b");
  await old.write("c");
  await upgraded.write("d");
  expect((await start(previous, backend)).journal.texts).toEqual([..."abcd"]);

  const recovered = await recover(shared, upgraded.log);
  await expect(old.log.done).rejects.toThrow("TSO_STORAGE");
  for (const build of [previous, present]) {
    expect((await start(build, recovered)).journal.texts).toEqual([..."abcd"]);
  }
});

test("a log of 0.4.0 opens, continues, and can be recovered", async () => {
  const { shared, backend } = await loadLog(journalLog);
  const { log, journal, write } = await start(present, backend);
  expect(journal.texts).toEqual([..."ab"]);
  await write("c");
  const recovered = await recover(shared, log);
  expect((await start(present, recovered)).journal.texts).toEqual([..."abc"]);
});

test("a log of 0.4.0 accepts an embedded machine", async () => {
  const { backend } = await loadLog(journalLog);
  const journal = new Journal();
  const { log, app } = await startEmbedded(backend, { journal });
  await log.lead();
  expect(await readInvoices(app)).toEqual([]);
  const follower = await startEmbedded(backend, { journal: new Journal() }, 2);
  await follower.app.machines.ledger.issue("c");
  await app.machines.ledger.issue("d");
  expect(await readInvoices(app)).toEqual(["1 c", "2 d"]);
  expect(journal.texts).toEqual([..."ab"]);
});

test("an embedded machine of 0.7.0 keeps its rows, its series and its consumer's position", async () => {
  const { backend } = await loadLog(embeddedLog);
  const { log, app } = await startEmbedded(backend, {});
  await log.lead();
  expect(await readInvoices(app)).toEqual(["1 a", "2 b", "3 c"]);
  const published: unknown[] = [];
  app.consume("ledger", "publisher", ({ writes }) => void published.push(writes[0]?.key), {
    from: "start",
  });
  expect(await app.machines.ledger.issue("d")).toBe(4n);
  await expect.poll(() => published).toEqual([2n, 3n, 4n]);
});

async function start(build: typeof present, backend: present.LogBackend, init = false) {
  const journal = new Journal();
  const machine = build.envelope({ oracle: new build.OracleMachine(), journal });
  const log = await build.openHostLog({ ...OPTIONS, backend, machine, init });
  onTestFinished(() => log.close());
  const write = async (text: string) => {
    await log.lead();
    await build.channel(log, "journal").propose(Buffer.from(text));
    await log.compact();
  };
  return { log, journal, write };
}

async function startEmbedded(
  backend: present.LogBackend,
  others: Record<string, present.StateMachine>,
  node = 1,
) {
  const { machine, start } = embedMachines({ ...others, ledger });
  const log = await present.openHostLog({ ...OPTIONS, node, backend, machine });
  const app = await start(log);
  onTestFinished(app.close);
  return { log, app };
}

/** Recovers from a backup of `log`, and returns the backend that has the new snapshot. */
async function recover(shared: LossyLog, log: present.HostLog): Promise<present.LogBackend> {
  const oracle = new present.OracleMachine();
  const backend = shared.connect(false);
  await present.recoverHostLog({
    backend,
    snapshot: await log.backup(),
    oracle,
    machine: present.envelope({ oracle, journal: new Journal() }),
    sequences: {},
    electionTimeoutMs: 300,
  });
  return backend;
}

async function loadLog({ snapshot, entries }: typeof journalLog) {
  const shared = new LossyLog(() => 2);
  shared.entries = entries.map(({ position, bytes }) => ({ position, bytes: fromHex(bytes) }));
  shared.last = Math.max(...entries.map(({ position }) => position));
  const backend = shared.connect(false);
  await backend.saveSnapshot(snapshot.position, fromHex(snapshot.bytes));
  return { shared, backend };
}
