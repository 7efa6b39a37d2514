/** Nodes on a shared log whose other writer has edited or deleted an entry, and the remedies. */
import { describe, expect, test } from "vitest";
import { defineMachine, embedMachines, table } from "../../../src/app/index.ts";
import { decodeSnapshot } from "../../../src/backends/host-log/snapshot-format.ts";
import { channel } from "../../../src/envelope/channel.ts";
import { ledger, readInvoices } from "../../support/host-log/defined-ledger.ts";
import { ERASURES, erase, saveAtEvent } from "../../support/host-log/erasures.ts";
import { FaultyProcess } from "../../support/host-log/faulty-process.ts";
import { Hosts, Journal } from "../../support/host-log/hosts.ts";

const CASES = ERASURES.flatMap((erasure) =>
  [true, false].flatMap((isConsecutive) =>
    ["a later entry", "the snapshot's own entry"].map((victim) => ({
      erasure,
      isConsecutive,
      victim,
    })),
  ),
);

describe.each(CASES)("$erasure of $victim, consecutive: $isConsecutive", (conditions) => {
  async function issueAndErase(hosts: Hosts) {
    const process = new FaultyProcess(hosts);
    const host = await hosts.startEmbedded({ ledger }, { init: true, backend: process }, process);
    await host.app.machines.ledger.issue("a");
    const event =
      conditions.victim === "a later entry"
        ? await hosts.write("event")
        : await saveAtEvent(hosts, host.log);
    await hosts.pass(200);
    for (const order of "bc") await host.app.machines.ledger.issue(order);
    const erased = hosts.log.entries.find(({ position }) => position === event);
    expect(erased?.bytes).toEqual(Buffer.from("event"));
    erase(hosts.log, event, conditions.erasure);
    return { ...host, process };
  }

  test("a refused start advises compact() on a running node, after which nodes start", async () => {
    using hosts = new Hosts(conditions);
    const running = await issueAndErase(hosts);
    await expect(hosts.startEmbedded({ ledger })).rejects.toThrow(/stop no node.*compact\(\)/);
    await running.log.compact();
    const { app } = await hosts.startEmbedded({ ledger });
    await app.machines.ledger.issue("d");
    expect(await readInvoices(app)).toEqual(["1 a", "2 b", "3 c", "4 d"]);
  });

  test("once all nodes have stopped, a recovery keeps every invoice", async () => {
    using hosts = new Hosts(conditions);
    (await issueAndErase(hosts)).process.pause(Number.POSITIVE_INFINITY);
    await hosts.pass(100);
    const snapshot = await hosts.replaceStorage();
    const { machine, oracle } = embedMachines({ ledger, journal: new Journal() });
    await hosts.recover({
      machine,
      oracle,
      snapshot,
      sequences: { invoices: 4n },
      allowOutdatedSnapshot: true,
      hostEntriesFrom: decodeSnapshot(snapshot).progress.position + 1,
    });
    const { app } = await hosts.startEmbedded({ ledger });
    await app.machines.ledger.issue("d");
    expect(await readInvoices(app)).toEqual(["1 a", "2 b", "3 c", "4 d"]);
  });
});

describe("two machines that share a series, and a consumer", () => {
  const book = () =>
    defineMachine({
      state: {
        rows: table<string, { number: bigint }>().indexed({
          byNumber: { fields: ["number"], unique: true },
        }),
      },
      feed: { retentionBytes: 1_000_000 },
      commands: {
        issue({ rows }, order: string, tx) {
          const number = tx.nextNumber("invoices", { first: 1n });
          rows.set(order, { number });
          return number;
        },
      },
    });
  const machines = { sales: book(), refunds: book() };

  /** @param tallies whether the consumer proposes each order to the hand-written journal */
  async function recoverAfterErasure(hosts: Hosts, tallies: boolean, lost: object) {
    const published: string[] = [];
    const start = async (init: boolean) => {
      const process = new FaultyProcess(hosts);
      const host = await hosts.startEmbedded(machines, { init, backend: process }, process);
      const publish = async ({ numbers }: { numbers: readonly { start: bigint }[] }) => {
        if (tallies) await channel(host.log, "journal").propose(Buffer.from("tally"));
        published.push(`${numbers[0]?.start}`);
      };
      host.app.consume("sales", "publisher", publish, { from: "start" });
      return { ...host, process };
    };
    const first = await start(true);
    await first.app.machines.sales.issue("a");
    await hosts.pass(2_000);
    const snapshot = await first.log.backup();
    const event = await hosts.write("event");
    await hosts.pass(200);
    await first.app.machines.refunds.issue("b");
    await first.app.machines.sales.issue("c");
    await hosts.pass(2_000);
    first.process.pause(Number.POSITIVE_INFINITY);
    await hosts.pass(100);
    erase(hosts.log, event, "edit");

    await hosts.replaceStorage();
    const { machine, oracle } = embedMachines({ ...machines, journal: new Journal() });
    const options = { machine, oracle, snapshot, allowOutdatedSnapshot: true };
    const { fullReport } = await hosts.recover({ ...options, ...lost });
    const { app, log } = await start(false);
    await app.machines.sales.issue("d");
    await hosts.pass(5_000);
    const orders = await app.read(({ sales, refunds }) => [
      ...sales.rows.keys(),
      ...refunds.rows.keys(),
    ]);
    expect(orders).toEqual(["a", "c", "d", "b"]);
    expect(log.status().problems).toEqual([]);
    return { published, report: fullReport.join("\n") };
  }

  test.each([
    ["a list", { sequences: { invoices: 4n } }, "4"],
    ["skip", { skip: 100 }, "104"],
  ])("continue with their rows and the cursor, given %s", async (_, lost, next) => {
    using hosts = new Hosts();
    const { published, report } = await recoverAfterErasure(hosts, false, lost);
    expect(published).toEqual(["1", "3", next]);
    expect(report).not.toMatch(/consumer|warning/);
  });

  test("the report warns that the consumer's hand-written commands are lost", async () => {
    using hosts = new Hosts();
    const { report } = await recoverAfterErasure(hosts, true, { sequences: { invoices: 4n } });
    expect(report).toMatch(/warning: .*journal.*consumer/);
  });
});

test("a recovery refuses a low value, and a later correction keeps what was issued since", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  const recover = (snapshot: Uint8Array, invoices: bigint, allowUnlistedKeys = false) => {
    const { machine, oracle } = embedMachines({ ledger, journal: new Journal() });
    return hosts.recover({ machine, oracle, snapshot, sequences: { invoices }, allowUnlistedKeys });
  };
  const first = await hosts.startEmbedded({ ledger }, { init: true });
  for (const order of "ab") await first.app.machines.ledger.issue(order);
  const backup = await first.log.backup();
  await first.app.close();
  hosts.log.loseAfter(0);
  await hosts.replaceStorage();

  await expect(recover(backup, 2n)).rejects.toThrow(/"invoices" \(2, .* 3\).*allowUnlistedKeys/);
  const { fullReport } = await recover(backup, 2n, true);
  const advice = fullReport.filter((line) => line.includes("too low")).join();
  expect(advice).toMatch(/"invoices".* 2\b.* 3\b.*recoverHostLog/);
  expect(advice).not.toMatch(/command|server/);
  const early = await hosts.startEmbedded({ ledger });
  await early.app.machines.ledger.issue("c");
  await early.app.close();

  const { report } = await recover(await hosts.replaceStorage(), 10n);
  expect(report.join()).not.toContain("warning");
  const { app } = await hosts.startEmbedded({ ledger });
  await app.machines.ledger.issue("d");
  expect(await readInvoices(app)).toEqual(["1 a", "2 b", "3 c", "10 d"]);
});
