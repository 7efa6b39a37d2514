/** A JetStream stream as the log, and an object store for its snapshots. This is the part to copy. */
import { jetstream } from "@nats-io/jetstream";
import { Objm } from "@nats-io/obj";
import type { NatsConnection } from "@nats-io/transport-node";
import type { LogBackend } from "tsoracle";
import { checkSettings } from "./settings.ts";

export interface JetStreamOptions {
  /** Lets `trim` delete the entries that a snapshot covers, including those of other writers. */
  readonly deletesEntries?: boolean;
  /** The bucket for snapshots, which has the stream's name by default. */
  readonly snapshots?: string;
}

/** Opens the stream `name`, which must have the subject `NAME.tsoracle`. */
export async function openJetStream(
  connection: NatsConnection,
  name: string,
  { deletesEntries = false, snapshots = name }: JetStreamOptions = {},
): Promise<LogBackend> {
  await checkSettings(connection, name, { deletesEntries, snapshots });
  const client = jetstream(connection);
  const { streams } = await client.jetstreamManager();
  const bucket = await new Objm(client).open(snapshots);
  const listSnapshots = async () => (await bucket.list()).map((object) => Number(object.name));
  return {
    isConsecutive: true,
    append: async (bytes) => (await client.publish(`${name}.tsoracle`, bytes)).seq,
    async *read(from, signal) {
      const consumer = await client.consumers.get(name, { opt_start_seq: from });
      const messages = await consumer.consume();
      signal.addEventListener("abort", () => messages.stop());
      if (signal.aborted) messages.stop();
      for await (const { seq, data } of messages) yield [{ position: seq, bytes: data }];
    },
    saveSnapshot: (position, bytes) => bucket.putBlob({ name: String(position) }, bytes),
    async loadSnapshot() {
      const positions = await listSnapshots();
      if (positions.length === 0) return undefined;
      const bytes = await bucket.getBlob(String(Math.max(...positions)));
      if (bytes === null) throw new Error("a newer snapshot has just replaced this one");
      return bytes;
    },
    async trim(before) {
      // nats-server 2.10 to 2.12 take `seq: 1` to mean the whole stream.
      if (deletesEntries && before > 1) await streams.purge(name, { seq: before });
      for (const position of await listSnapshots()) {
        if (position < before) await bucket.delete(String(position));
      }
    },
  };
}
