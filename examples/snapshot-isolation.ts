/**
 * Snapshot isolation with `getTs`. Eight writers transfer money between ten accounts, and two
 * readers add up the balances, while the leader of a three-process oracle is killed. The store is
 * in the folder `snapshot-isolation`, whose README explains it.
 *
 *     npx tsx examples/snapshot-isolation.ts
 */
import { randomInt } from "node:crypto";
import { setTimeout } from "node:timers/promises";
import { OracleClient } from "tsoracle/client";
import { startLocalCluster } from "./local-cluster.ts";
import { MvccStore, WriteConflict } from "./snapshot-isolation/mvcc-store.ts";

const ACCOUNTS = Array.from({ length: 10 }, (_, index) => `account-${index}`);
const TOTAL = 1_000;

const { nodes } = await startLocalCluster();
const client = OracleClient.connect([...nodes.keys()], { deadlineMs: 60_000 });
const store = new MvccStore(client);
const counts = { transfers: 0, conflicts: 0, snapshots: 0, wrongSums: 0 };
let isOver = false;

async function transfer(): Promise<void> {
  const from = pickAccount();
  const to = pickAccount();
  if (from === to) return;
  try {
    await store.transact(async (tx) => {
      const balance = (await tx.get(from)) ?? 0;
      const amount = randomInt(balance + 1);
      tx.set(from, balance - amount);
      tx.set(to, ((await tx.get(to)) ?? 0) + amount);
    });
    counts.transfers++;
  } catch (error) {
    if (!(error instanceof WriteConflict)) throw error;
    counts.conflicts++; // Nothing was written, so an application can retry the transaction.
  }
}

async function audit(): Promise<void> {
  let sum = 0;
  await store.transact(async (tx) => {
    for (const account of ACCOUNTS) sum += (await tx.get(account)) ?? 0;
  });
  counts.snapshots++;
  if (sum !== TOTAL) counts.wrongSums++;
}

await store.transact((tx) => {
  for (const account of ACCOUNTS) tx.set(account, TOTAL / ACCOUNTS.length);
});
const tasks = Array.from({ length: 10 }, async (_, index) => {
  while (!isOver) await (index < 8 ? transfer() : audit());
});

const leader = await observe();
nodes.get(leader)?.kill("SIGKILL");
console.log(`${leader} is killed with SIGKILL`);
await observe();

isOver = true;
await Promise.all(tasks);
await audit();
await client.close();
console.log(
  `${counts.transfers} transfers committed, and ${counts.conflicts} aborted by conflicts`,
);
console.log(`${counts.snapshots} snapshots, ${counts.wrongSums} with a sum other than ${TOTAL}`);
process.exit(counts.wrongSums === 0 ? 0 : 1);

function pickAccount(): string {
  return ACCOUNTS[randomInt(ACCOUNTS.length)] ?? "";
}

/** Waits for 200 more transfers, and returns the leader's endpoint. */
async function observe(): Promise<string> {
  const enough = counts.transfers + 200;
  while (counts.transfers < enough || client.cachedLeader === undefined) await setTimeout(10);
  console.log(`200 transfers are committed, and ${client.cachedLeader.endpoint} is the leader`);
  return client.cachedLeader.endpoint;
}
