/** Reads the committed messages of a topic. Every node needs all of them, so there is no consumer group. */
import type { LogBackend } from "../../host-log/options.ts";
import type { Client, Fetched } from "./client.ts";
import type { Link, Partition } from "./partition.ts";

const WAIT_MS = 500;
const PAGE_BYTES = 1024 * 1024;
/** Constants of Kafka's protocol. */
const READ_COMMITTED = 1;
const NO_SESSION = { id: 0, epoch: -1 };
const NOT_A_REPLICA = -1;
const EARLIEST = -2n;
const BATCH_FLAGS = { transactional: 0x10, control: 0x20 };

/**
 * Fails when its connection ends, the leader changes or the topic is replaced. The node then checks
 * that its last entry is still in the log.
 */
export async function* readPartition(
  partition: Partition,
  from: number,
  signal: AbortSignal,
): ReturnType<LogBackend["read"]> {
  const { brokers } = partition;
  const link = await partition.acquire();
  const interrupt = () => brokers.disconnect(link.connection);
  try {
    let offset = BigInt(from - 1);
    while (!signal.aborted) {
      // A read that is aborted between two fetches leaves its connection to the next one.
      signal.addEventListener("abort", interrupt);
      const reply = await fetchFrom(brokers.client, link, offset).finally(() =>
        signal.removeEventListener("abort", interrupt),
      );
      if (reply.status === "out-of-range") {
        const first = await findFirstOffset(partition, link);
        if (first <= offset) {
          // The offset is beyond the end, perhaps only on a deposed leader that is isolated.
          partition.forget(link.leader);
          return;
        }
        offset = first;
        continue;
      }
      yield listCommitted(reply.fetched).filter(({ position }) => position > offset);
      const last = reply.fetched.records?.at(-1);
      if (last !== undefined) offset = last.firstOffset + BigInt(last.lastOffsetDelta + 1);
    }
  } catch (error) {
    // An interrupted fetch counts too, because a node interrupts a read that has fallen silent.
    const failure = partition.onFailure(link.leader, error);
    if (!signal.aborted) throw failure;
  } finally {
    partition.release(link);
  }
}

async function fetchFrom(
  client: Client,
  { connection, leader }: Link,
  fetchOffset: bigint,
): Promise<{ status: "fetched"; fetched: Fetched } | { status: "out-of-range" }> {
  const wanted = {
    partition: 0,
    fetchOffset,
    currentLeaderEpoch: leader.epoch,
    lastFetchedEpoch: -1,
    partitionMaxBytes: PAGE_BYTES,
  };
  try {
    // Version 13 is the oldest that names the topic by its ID.
    const { responses } = await client.fetchV13.api.async(
      connection,
      WAIT_MS,
      1,
      PAGE_BYTES,
      READ_COMMITTED,
      NO_SESSION.id,
      NO_SESSION.epoch,
      [{ topicId: leader.topicId, partitions: [wanted] }],
      [],
      "",
    );
    const fetched = responses[0]?.partitions[0];
    if (fetched === undefined) throw new Error("a fetch returned no partition: check the quotas");
    return { status: "fetched", fetched };
  } catch (error) {
    if (!client.findErrorBy(error, "apiId", "OFFSET_OUT_OF_RANGE")) throw error;
    return { status: "out-of-range" };
  }
}

async function findFirstOffset(
  { brokers, topic }: Partition,
  { connection, leader }: Link,
): Promise<bigint> {
  const wanted = { partitionIndex: 0, currentLeaderEpoch: leader.epoch, timestamp: EARLIEST };
  const { topics } = await brokers.client.listOffsetsV4.api.async(
    connection,
    NOT_A_REPLICA,
    READ_COMMITTED,
    [{ name: topic, partitions: [wanted] }],
  );
  return topics[0]?.partitions[0]?.offset ?? 0n;
}

/** A broker also sends aborted messages, and the control batch that ends each transaction. */
function listCommitted(reply: Fetched) {
  const aborted = new Set(reply.abortedTransactions);
  return (reply.records ?? []).flatMap(({ attributes, producerId, firstOffset, records }) => {
    const abort = [...aborted].find(
      (each) => each.producerId === producerId && each.firstOffset <= firstOffset,
    );
    if (attributes & BATCH_FLAGS.control) {
      if (abort !== undefined) aborted.delete(abort);
      return [];
    }
    if (attributes & BATCH_FLAGS.transactional && abort !== undefined) return [];
    return records.map(({ offsetDelta, value }) => ({
      position: Number(firstOffset) + offsetDelta + 1,
      bytes: value ?? new Uint8Array(),
    }));
  });
}
