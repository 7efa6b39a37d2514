import fc from "fast-check";
import { expect, test } from "vitest";
import { Brokers } from "../../../../src/logs/kafka/brokers.ts";
import { append } from "../../../../src/logs/kafka/log.ts";
import { Partition } from "../../../../src/logs/kafka/partition.ts";
import { readPartition } from "../../../../src/logs/kafka/read.ts";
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

const fault = fc.record({
  broker: fc.nat(2),
  state: fc.constantFrom("killed", "frozen", "isolated"),
  successor: fc.constantFrom(1, 2),
});

property(
  "the Kafka backend replicates an append within 6 s, whichever broker has failed",
  fc.asyncProperty(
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
