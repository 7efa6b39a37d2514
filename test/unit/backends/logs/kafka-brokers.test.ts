import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Entry } from "../../../../src/backends/host-log/replica.ts";
import { Brokers } from "../../../../src/backends/logs/kafka/brokers.ts";
import { append } from "../../../../src/backends/logs/kafka/log.ts";
import { Partition } from "../../../../src/backends/logs/kafka/partition.ts";
import { readPartition } from "../../../../src/backends/logs/kafka/read.ts";
import { property } from "../../../support/property.ts";
import { ADDRESSES, SimulatedKafka } from "./simulated-kafka.ts";

const ENTRY = Buffer.from("entry");

async function start(bootstrapBrokers = ADDRESSES) {
  const kafka = new SimulatedKafka();
  const brokers = new Brokers(
    kafka.createClient(),
    { clientId: "test", bootstrapBrokers },
    kafka.timers,
  );
  const partition = new Partition(brokers, "billing");
  await append(partition, ENTRY);
  const read = (signal = new AbortController().signal) =>
    readPartition(partition, 1, signal)[Symbol.asyncIterator]();
  const countOpen = () => kafka.connections.filter((each) => each.isConnected()).length;
  return { kafka, brokers, partition, read, countOpen };
}

const TRANSACTIONAL = 0x10;
const CONTROL = 0x20;

const anyWrite = fc.record({
  producerId: fc.constantFrom(1n, 2n),
  type: fc.constantFrom("plain", "transactional", "transactional", "commit", "abort"),
  count: fc.integer({ min: 1, max: 3 }),
});
type Write = typeof anyWrite extends fc.Arbitrary<infer T> ? T : never;

/** Stores interleaved transactions, commits those left open, and returns the committed entries. */
function storeWrites(kafka: SimulatedKafka, writes: readonly Write[]): Entry[] {
  const committed: Entry[] = [];
  const open = new Map<bigint, { firstOffset: bigint; entries: Entry[] }>();
  const end = (producerId: bigint, type: "commit" | "abort") => {
    const transaction = open.get(producerId);
    if (transaction === undefined) return;
    open.delete(producerId);
    const lastOffset = kafka.store([ENTRY], { attributes: TRANSACTIONAL | CONTROL, producerId });
    if (type === "commit") committed.push(...transaction.entries);
    else kafka.aborted.push({ producerId, firstOffset: transaction.firstOffset, lastOffset });
  };
  for (const [id, { producerId, type, count }] of writes.entries()) {
    if (type === "commit" || type === "abort") {
      end(producerId, type);
      continue;
    }
    const values = Array.from({ length: count }, (_, at) => Buffer.of(id, at));
    const firstOffset = kafka.store(
      values,
      type === "plain" ? {} : { attributes: TRANSACTIONAL, producerId },
    );
    const entries = values.map((bytes, at) => ({ position: Number(firstOffset) + at + 1, bytes }));
    if (type === "plain") committed.push(...entries);
    else if (open.has(producerId)) open.get(producerId)?.entries.push(...entries);
    else open.set(producerId, { firstOffset, entries });
  }
  for (const producerId of open.keys()) end(producerId, "commit");
  return committed.sort((a, b) => a.position - b.position);
}

property(
  "a Kafka read returns each committed message once and in order, from any position",
  fc.property(
    fc.noBias(fc.array(anyWrite, { maxLength: 24, size: "max" })),
    fc.record({ from: fc.integer({ min: 1, max: 12 }), deleted: fc.nat(8) }),
    fc.constantFrom(1, 2, 5, 100),
    async (writes, { from, deleted }, batchesPerFetch) => {
      const { kafka, brokers, partition } = await start();
      const committed = [{ position: 1, bytes: ENTRY }, ...storeWrites(kafka, writes)];
      kafka.startOffset = BigInt(Math.min(deleted, Number(kafka.endOffset)));
      kafka.batchesPerFetch = batchesPerFetch;
      const pages: (readonly Entry[])[] = [];
      for await (const page of readPartition(partition, from, new AbortController().signal)) {
        if (pages.push(page) > kafka.replicated.length) break;
      }
      brokers.close();
      expect(pages.flat()).toEqual(
        committed.filter(({ position }) => position >= from && position > deleted),
      );
    },
  ),
  { runs: 200, quickRuns: 200 },
);

const fault = fc.record({
  broker: fc.nat(2),
  state: fc.constantFrom("killed", "frozen", "isolated"),
  successor: fc.constantFrom(1, 2),
});

property(
  "the Kafka backend replicates an append within 6 s, whichever broker has failed",
  fc.property(
    fc.shuffledSubarray(ADDRESSES, { minLength: 1 }),
    fc.array(fault, { minLength: 1 }),
    async (bootstrapBrokers, faults) => {
      const { kafka, brokers, partition, countOpen } = await start(bootstrapBrokers);
      for (const [number, { broker, state, successor }] of faults.entries()) {
        kafka.states.fill("running");
        kafka.states[broker] = state;
        kafka.elect((broker + successor) % 3);
        const endsAt = kafka.timers.now() + 6_000;
        const value = Buffer.of(number);
        let position = 0;
        for (let attempt = 0; attempt < 5 && position === 0; attempt++) {
          position = await append(partition, value).catch(() => 0);
        }
        expect(kafka.timers.now()).toBeLessThan(endsAt);
        expect(kafka.replicated[position - 1]?.records[0]?.value).toEqual(value);
        expect(countOpen()).toBe(1);
      }
      brokers.close();
      await expect(append(partition, ENTRY)).rejects.toThrow();
      expect(countOpen()).toBe(0);
    },
  ),
);

test("a read fails after an election, even if the same broker leads again", async () => {
  const { kafka, read } = await start();
  const pages = read();
  await pages.next();
  kafka.elect(kafka.leader.id);
  await expect(pages.next()).rejects.toThrow();
  expect((await read().next()).value).toEqual([{ position: 1, bytes: ENTRY }]);
});

test("a read fails with its connection, but an unused connection is replaced", async () => {
  const { kafka, partition, read } = await start();
  const pages = read();
  await pages.next();
  await append(partition, ENTRY);
  for (const connection of kafka.connections) connection.close();
  expect(await append(partition, ENTRY)).toBe(3);
  await expect(pages.next()).rejects.toThrow();
});

test("the read after an interrupted one does not wait for the frozen leader", async () => {
  const { kafka, read } = await start();
  const reading = new AbortController();
  kafka.states[0] = "frozen";
  kafka.elect(1);
  kafka.timers.after(1_000, () => reading.abort());
  expect((await read(reading.signal).next()).done).toBe(true);
  expect((await read().next()).value).toHaveLength(1);
  expect(kafka.timers.now()).toBeLessThan(2_000);
});

test("the short reads that check gaps open no connections", async () => {
  const { kafka, read } = await start();
  const before = kafka.connections.length;
  for (let count = 0; count < 30; count++) {
    const reading = new AbortController();
    const pages = read(reading.signal);
    await pages.next();
    reading.abort();
    await pages.return?.();
  }
  expect(kafka.connections).toHaveLength(before);
});
