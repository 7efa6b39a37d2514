/** Reads the committed messages of a topic. Every node needs all of them, so there is no consumer group. */
import {
  type Admin,
  type BaseOptions,
  Connection,
  fetchV17,
  ResponseError,
} from "@platformatic/kafka";
import type { LogBackend } from "tsoracle";

const WAIT_MS = 500;
const PAGE_BYTES = 1024 * 1024;
/** Constants of Kafka's protocol. */
const READ_COMMITTED = 1;
const NO_SESSION = { id: 0, epoch: -1 };
const EARLIEST = -2n;
const BATCH_FLAGS = { transactional: 0x10, control: 0x20 };

interface Source {
  readonly admin: Admin;
  readonly client: BaseOptions;
  readonly topic: string;
}

/** Fails when the partition's leader changes, so that the library checks its last entry on the new one. */
export async function* readTopic(
  { admin, client, topic }: Source,
  from: number,
  signal: AbortSignal,
): ReturnType<LogBackend["read"]> {
  const leader = await findLeader(admin, topic);
  // A waiting fetch blocks its connection, so each read has its own.
  const connection = new Connection(client.clientId, client);
  connection.on("error", () => undefined); // The request fails too.
  try {
    await connection.connect(leader.host, leader.port);
    let offset = BigInt(from - 1);
    while (!signal.aborted) {
      const reply = await fetchFrom(connection, leader, offset);
      if (reply === "out-of-range") {
        const first = await findFirstOffset(admin, topic);
        if (first <= offset) return; // The offset is beyond the end.
        offset = first;
        continue;
      }
      yield listCommitted(reply).filter(({ position }) => position > offset);
      const last = reply.records?.at(-1);
      if (last !== undefined) offset = last.firstOffset + BigInt(last.lastOffsetDelta + 1);
    }
  } finally {
    await connection.close();
  }
}

async function findLeader(admin: Admin, name: string) {
  const { topics, brokers } = await admin.metadata({ topics: [name], forceUpdate: true });
  const topic = topics.get(name);
  const partition = topic?.partitions[0];
  const broker = partition && brokers.get(partition.leader);
  if (!topic || !partition || !broker) throw new Error(`the topic ${name} has no leader`);
  return { ...broker, topicId: topic.id, epoch: partition.leaderEpoch };
}

async function findFirstOffset(admin: Admin, name: string): Promise<bigint> {
  const partitions = [{ partitionIndex: 0, timestamp: EARLIEST }];
  const [topic] = await admin.listOffsets({ topics: [{ name, partitions }] });
  return topic?.partitions[0]?.offset ?? 0n;
}

async function fetchFrom(
  connection: Connection,
  { topicId, epoch }: { topicId: string; epoch: number },
  fetchOffset: bigint,
): Promise<fetchV17.FetchResponsePartition | "out-of-range"> {
  const wanted = {
    partition: 0,
    fetchOffset,
    currentLeaderEpoch: epoch,
    lastFetchedEpoch: -1,
    partitionMaxBytes: PAGE_BYTES,
  };
  try {
    const { responses } = await fetchV17.api.async(
      connection,
      WAIT_MS,
      1,
      PAGE_BYTES,
      READ_COMMITTED,
      NO_SESSION.id,
      NO_SESSION.epoch,
      [{ topicId, partitions: [wanted] }],
      [],
      "",
    );
    const reply = responses[0]?.partitions[0];
    if (reply === undefined) throw new Error("the broker returned no partition: check its quotas");
    return reply;
  } catch (error) {
    if (error instanceof ResponseError && error.findBy("apiId", "OFFSET_OUT_OF_RANGE")) {
      return "out-of-range";
    }
    throw error;
  }
}

/** A broker also sends aborted messages, and the control batch that ends each transaction. */
function listCommitted(reply: fetchV17.FetchResponsePartition) {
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
