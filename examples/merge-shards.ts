/**
 * Merges three SQLite shards into one stream in timestamp order, while the leader of a three-process
 * oracle is killed. A second reader skips the shards' locks, and loses events. The guide
 * `docs/guides/ordering.md` explains it.
 *
 *     npx tsx examples/merge-shards.ts
 */
import { randomInt } from "node:crypto";
import { DatabaseSync } from "node:sqlite";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { OracleClient } from "tsoracle/client";
import { startLocalCluster } from "./local-cluster.ts";

interface Reader {
  readonly shards: readonly DatabaseSync[];
  /** The timestamps of the events, in the order in which they were delivered. */
  readonly stream: bigint[];
  cursor: bigint;
}

const SQLITE_BUSY = 5;

const { nodes, directory } = await startLocalCluster();
const client = OracleClient.connect([...nodes.keys()], { deadlineMs: 60_000 });
const files = ["a", "b", "c"].map((name) => `${directory}/${name}.db`);
// Each reader and writer has separate connections, as it would in a separate process.
const correct: Reader = { shards: files.map(openShard), stream: [], cursor: 0n };
const naive: Reader = { shards: files.map(openShard), stream: [], cursor: 0n };
const committed: bigint[] = [];
let isOver = false;

async function write(shard: DatabaseSync): Promise<void> {
  await lock(shard); // The lock must precede the timestamp.
  const ts = await client.getTs();
  shard.prepare("INSERT INTO events (ts) VALUES (?)").run(ts);
  await simulateWork(ts);
  shard.exec("COMMIT");
  committed.push(ts);
}

async function readCorrectly(): Promise<void> {
  const limit = await client.getTs();
  // A writer with a lower timestamp has finished, or still holds its lock.
  for (const shard of correct.shards) {
    await lock(shard);
    shard.exec("COMMIT");
  }
  deliver(correct, limit);
}

/** Do not copy this reader: it moves its cursor past transactions that are still open. */
async function readNaively(): Promise<void> {
  deliver(naive, await client.getTs());
}

function deliver(reader: Reader, limit: bigint): void {
  const select = "SELECT ts FROM events WHERE ts >= ? AND ts < ?";
  const events = reader.shards.flatMap(
    (shard) => shard.prepare(select).all(reader.cursor, limit) as { ts: bigint }[],
  );
  reader.stream.push(...events.map(({ ts }) => ts).sort(compareTimestamps));
  reader.cursor = limit;
}

const writers = files.map(openShard).map((shard) => () => write(shard));
const tasks = [...writers, readCorrectly, readNaively].map(async (step) => {
  while (!isOver) {
    await step();
    await setTimeout(randomInt(2, 10));
  }
});

const leader = await observe();
nodes.get(leader)?.kill("SIGKILL");
console.log(`${leader} is killed with SIGKILL`);
await observe();

isOver = true;
await Promise.all(tasks);
await Promise.all([readCorrectly(), readNaively()]);
await client.close();
const isExact = isDeepStrictEqual(correct.stream, committed.sort(compareTimestamps));
const order = isExact ? "each once and in order" : "which is wrong";
console.log(`${committed.length} events were committed`);
console.log(`the reader that waits for the locks delivered ${correct.stream.length}, ${order}`);
console.log(`the naive reader lost ${committed.length - naive.stream.length}`);
process.exit(isExact ? 0 : 1);

function openShard(file: string): DatabaseSync {
  const shard = new DatabaseSync(file, { timeout: 0, readBigInts: true });
  shard.exec("PRAGMA journal_mode = WAL");
  shard.exec("CREATE TABLE IF NOT EXISTS events (ts INTEGER PRIMARY KEY)");
  return shard;
}

/** Begins a write transaction. SQLite's own wait would block the holder, which shares this thread. */
async function lock(shard: DatabaseSync): Promise<void> {
  for (;;) {
    try {
      shard.exec("BEGIN IMMEDIATE");
      return;
    } catch (error) {
      if ((error as { errcode?: number }).errcode !== SQLITE_BUSY) throw error;
      await setTimeout(1);
    }
  }
}

/** Some transactions are slow: they stay open until a reader has taken a later timestamp. */
async function simulateWork(ts: bigint): Promise<void> {
  if (committed.length % 5 !== 0) return;
  while (naive.cursor < ts && !isOver) await setTimeout(10);
}

/** Waits for 100 more events, and returns the leader's endpoint. */
async function observe(): Promise<string> {
  const enough = correct.stream.length + 100;
  while (correct.stream.length < enough || client.cachedLeader === undefined) await setTimeout(10);
  console.log(`100 events are merged, and ${client.cachedLeader.endpoint} is the leader`);
  return client.cachedLeader.endpoint;
}

function compareTimestamps(one: bigint, other: bigint): number {
  return Number(one - other);
}
