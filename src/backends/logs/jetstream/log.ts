/** The operations of a log on a JetStream stream. An entry's position is its sequence number. */
import { addDispose } from "../../../lib/base/disposable.ts";
import type { LogBackend } from "../../host-log/options.ts";
import { openConnection } from "./connection.ts";
import { type JetStreamLogOptions, resolveOptions } from "./options.ts";
import { readStream } from "./read.ts";
import { checkSettings } from "./settings.ts";
import { SnapshotBucket } from "./snapshots.ts";
import { isUnansweredByStream, repeatUntilAnswered } from "./unanswered.ts";

/**
 * Opens an existing stream and bucket as the `backend` of `openHostLog`. Call `close()` after you
 * have closed the log. A write that fails may still take effect, which `openHostLog` allows for.
 *
 * A node replaces its temporary consumer after every interruption. That needs the cluster's
 * metadata leader, whose election can therefore pause a node although the stream accepts messages.
 * While a node replays messages of about 1 MB, a server can disconnect it as a slow consumer, and
 * it then reconnects and continues.
 * @throws OracleError TSO_INVALID_OPTION if the client, the stream or the bucket is missing, or if a
 * setting or a server's version can lose an entry. Throws another error if no server can be reached,
 * or if JetStream still has no leader 30 seconds after a request has first failed.
 * @category Start here
 */
export async function createJetStreamLog(
  options: JetStreamLogOptions,
): Promise<LogBackend & AsyncDisposable & { close(): Promise<void> }> {
  const resolved = resolveOptions(options);
  const { stream, subject, deletesEntries } = resolved;
  const connection = await openConnection(resolved);
  const bucket = new SnapshotBucket(connection, resolved.snapshots);
  const { authentication, client, streams } = connection;
  try {
    const check = () => checkSettings(connection, resolved, bucket.stream);
    await repeatUntilAnswered(() => authentication.run(check));
  } catch (error) {
    await connection.nats.close();
    throw error;
  }
  const useBucket = <T>(request: () => Promise<T>) =>
    repeatUntilAnswered(() => authentication.run(request), isUnansweredByStream);
  const trim = async (before: number): Promise<void> => {
    // nats-server 2.10 to 2.12 take `seq: 1` to mean the whole stream.
    if (deletesEntries && before > 1) await streams.purge(stream, { seq: before });
    await bucket.trim(before);
  };
  return addDispose<LogBackend & { close(): Promise<void> }>({
    isConsecutive: true,
    location: `the snapshot bucket ${resolved.snapshots} of the stream ${stream}`,
    append: async (bytes) => (await authentication.run(() => client.publish(subject, bytes))).seq,
    read: (from, signal) => readStream(connection, stream, from, signal),
    saveSnapshot: (position, bytes) => useBucket(() => bucket.save(position, bytes)),
    loadSnapshot: () => useBucket(() => bucket.load()),
    trim: (before) => authentication.run(() => trim(before)),
    close: () => connection.nats.close(),
  });
}
