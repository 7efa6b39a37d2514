/** `recoverHostLog` with a defined machine, whose calls and consumers were ahead of the backup. */
import { expect, test } from "vitest";
import { type Change, type EmbeddedApp, embedMachines } from "../../../../src/app/index.ts";
import { decodeRecord, encodeMarker } from "../../../../src/backends/host-log/record.ts";
import type { Entry } from "../../../../src/backends/host-log/replica.ts";
import { ledger, listMessages, readInvoices } from "../../../support/host-log/defined-ledger.ts";
import { Hosts, Journal } from "../../../support/host-log/hosts.ts";

/** A position after which both histories begin an epoch, so that only their generations differ. */
const REUSED_POSITION = 200;

type Published = Pick<Change, "cursor" | "numbers" | "timestamp">;

test.each(["new", "truncated"])(
  "embedded machines continue upwards on a %s log, and ignore lost entries that arrive late",
  async (kind) => {
    using hosts = new Hosts({ isConsecutive: true });
    const { snapshot, keptThrough, lost, published } = await issuePastBackup(hosts);
    hosts.log.loseAfter(kind === "new" ? 0 : keptThrough);
    await hosts.replaceStorage();
    const { machine, oracle } = embedMachines({ ledger, journal: new Journal() });
    await hosts.recover({ machine, oracle, snapshot, sequences: { invoices: 5n } });

    const follower = await hosts.startEmbedded({ ledger });
    await follower.log.lead();
    const leader = await startLeaderAtReusedPosition(hosts);
    const resumed = publish(leader.app, "publisher");
    const renamed = publish(leader.app, "republisher");
    expect(await follower.app.machines.ledger.issue("e")).toBe(5n);
    expect(findEpochOfLastMessage(hosts.log.entries)).toBe(findEpochOfLastMessage(lost));
    for (const { bytes } of lost) await hosts.backend.append(bytes);
    await hosts.pass(1_000);
    expect(await follower.app.machines.ledger.issue("c"), "a lost order").toBe(6n);
    await hosts.pass(1_000);

    for (const { app } of [leader, follower, await hosts.startEmbedded({ ledger })]) {
      expect(await readInvoices(app)).toEqual(["1 a", "2 b", "5 e", "6 c"]);
    }
    expect(listNumbers(resumed)).toEqual([5n, 6n]);
    expect(listNumbers(renamed)).toEqual([1n, 2n, 5n, 6n]);
    expect(resumed[0]?.timestamp).toBeGreaterThan(published.at(-1)?.timestamp ?? expect.fail());
    expect(new Set([...published, ...resumed].map(({ cursor }) => cursor)).size).toBe(6);
  },
);

/** Issues and publishes two invoices before a backup, and two after it. */
async function issuePastBackup(hosts: Hosts) {
  const first = await hosts.startEmbedded({ ledger }, { init: true });
  const early = publish(first.app, "publisher");
  for (const order of "ab") await first.app.machines.ledger.issue(order);
  await hosts.pass(2_000);
  const snapshot = await first.log.backup();
  const keptThrough = hosts.log.last;

  const second = await startLeaderAtReusedPosition(hosts);
  const late = publish(second.app, "publisher");
  for (const order of "cd") await first.app.machines.ledger.issue(order);
  await hosts.pass(2_000);
  for (const { app } of [first, second]) await app.close();
  const published = [...early, ...late];
  expect(listNumbers(published)).toEqual([1n, 2n, 3n, 4n]);
  const lost = hosts.log.entries.filter(({ position }) => position > keptThrough);
  return { snapshot, keptThrough, lost, published };
}

async function startLeaderAtReusedPosition(hosts: Hosts) {
  const host = await hosts.startEmbedded({ ledger });
  await hosts.pass(100);
  while (hosts.log.last < REUSED_POSITION) {
    await hosts.backend.append(encodeMarker("bookmark", "padding"));
  }
  await host.log.lead();
  return host;
}

function publish(app: EmbeddedApp<{ ledger: typeof ledger }>, name: string): readonly Published[] {
  const changes: Published[] = [];
  app.consume("ledger", name, (change) => void changes.push(change), { from: "start" });
  return changes;
}

function listNumbers(changes: readonly Published[]): readonly bigint[] {
  return changes.flatMap(({ numbers }) => numbers.map(({ start }) => start));
}

function findEpochOfLastMessage(entries: readonly Entry[]): number {
  const last = entries.findLast((entry) => listMessages([entry]).length > 0);
  return decodeRecord(last?.bytes ?? expect.fail("no call was relayed")).seen.epoch;
}
