/** A recovery from a snapshot whose own entry is a record, shortly after another writer's entry. */
import { expect, test } from "vitest";
import { decodeSnapshot } from "../../../src/backends/host-log/snapshot-format.ts";
import { Hosts, Journal } from "../../support/host-log/hosts.ts";

const sequences = { receipts: 1n };

/** Takes a backup that ends with the other writer's "old" and a record, and stops the nodes. */
async function takeBackup(hosts: Hosts, { hasRefusal = false } = {}) {
  const { log, issue } = await hosts.start({ init: true }, { journal: new Journal("refused") });
  const follower = await hosts.start({}, { journal: new Journal("refused") });
  await log.lead();
  await hosts.pass(100);
  await issue("order");
  const old = await hosts.write("old");
  await hosts.pass(0);
  if (hasRefusal) await issue("refused");
  const snapshot = await follower.log.backup();
  await follower.log.close();
  await log.close();
  await hosts.replaceStorage();
  const { position } = decodeSnapshot(snapshot).progress;
  expect(position).toBe(old + (hasRefusal ? 2 : 1));
  const record = hosts.log.entries.find((entry) => entry.position === position);
  return { snapshot, old, record: record?.bytes ?? expect.fail("the record was trimmed") };
}

async function readJournal(hosts: Hosts) {
  return (await hosts.start()).journal.texts;
}

test("a record that returns to its position does not hide the new entries before it", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  const { snapshot, old, record } = await takeBackup(hosts);
  hosts.log.loseAfter(old - 1);
  await hosts.write("new");
  await hosts.backend.append(record);
  await hosts.write("later");

  await expect(hosts.recover({ snapshot, sequences })).rejects.toThrow(
    `nothing proves that the snapshot includes another writer's entry at position ${old}.`,
  );
  await hosts.recover({ snapshot, sequences, hostEntriesFrom: old });
  expect(await readJournal(hosts)).toEqual(["order", "old", "new", "later"]);
});

test.each([undefined, 1])("an intact log ignores hostEntriesFrom: %s", async (hostEntriesFrom) => {
  using hosts = new Hosts({ isConsecutive: true });
  const { snapshot } = await takeBackup(hosts);
  await hosts.write("later");
  await hosts.recover({ snapshot, sequences, hostEntriesFrom });
  expect(await readJournal(hosts)).toEqual(["order", "old", "later"]);
});

test("a recovered snapshot is recovered again without hostEntriesFrom", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  const { snapshot } = await takeBackup(hosts);
  await hosts.write("later");
  await hosts.recover({ snapshot, sequences });
  await hosts.recover({ snapshot: await hosts.replaceStorage(), sequences });
  expect(await readJournal(hosts)).toEqual(["order", "old", "later"]);
});

test("if a refusal hides the proof, the position that the error names replays the log", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  const { snapshot, old } = await takeBackup(hosts, { hasRefusal: true });
  await hosts.write("later");
  await expect(hosts.recover({ snapshot, sequences })).rejects.toThrow(
    `pass hostEntriesFrom: ${old + 3}.`,
  );
  const { report } = await hosts.recover({ snapshot, sequences, hostEntriesFrom: old + 3 });
  expect(report.join(" ")).toContain("replayed to its end");
  expect(await readJournal(hosts)).toEqual(["order", "old", "later"]);
});
