/**
 * Reads a stream through a temporary consumer, and fails as soon as that consumer or the connection
 * is interrupted. The client's ordered consumer would resume after its last position instead, and so
 * hide that a failover has replaced the entries up to it.
 */
import type { Consumer, JsMsg } from "@nats-io/jetstream";
import type { LogBackend } from "../../host-log/options.ts";
import type { Connection } from "./connection.ts";
import { createConsumer } from "./consumer.ts";

/** This many entries of 512 KiB fit into a server's default buffer for one client. */
const FETCH_ENTRIES = 100;
const HEARTBEATS_PER_FETCH = 10;

export async function* readStream(
  connection: Connection,
  stream: string,
  from: number,
  signal: AbortSignal,
): ReturnType<LogBackend["read"]> {
  if (signal.aborted) return;
  connection.authentication.check();
  const ended = new AbortController();
  const end = () => ended.abort(new Error("the connection to JetStream has ended"));
  signal.addEventListener("abort", end);
  connection.disconnectListeners.add(end);
  try {
    const consumer = await createConsumer(connection, stream, from, ended.signal);
    let delivered = 0;
    for await (const message of fetchMessages(consumer, connection.heartbeatMs, ended.signal)) {
      delivered += 1;
      if (message.info.deliverySequence !== delivered) {
        throw new Error("JetStream has restarted the consumer, or dropped one of its messages");
      }
      // On a replica that lags, a consumer can begin before the requested position.
      if (message.seq >= from) yield [{ position: message.seq, bytes: message.data }];
    }
  } catch (error) {
    if (signal.aborted) return;
    connection.authentication.check();
    throw error;
  } finally {
    signal.removeEventListener("abort", end);
    connection.disconnectListeners.delete(end);
    end();
  }
}

/** Yields messages until `signal` is aborted or the consumer's heartbeats stop, and then throws. */
async function* fetchMessages(
  consumer: Consumer,
  heartbeatMs: number,
  signal: AbortSignal,
): AsyncGenerator<JsMsg> {
  for (;;) {
    signal.throwIfAborted();
    const messages = await consumer.fetch({
      max_messages: FETCH_ENTRIES,
      idle_heartbeat: heartbeatMs,
      expires: HEARTBEATS_PER_FETCH * heartbeatMs,
    });
    const stop = () => messages.stop();
    signal.addEventListener("abort", stop);
    try {
      signal.throwIfAborted();
      yield* messages;
    } finally {
      signal.removeEventListener("abort", stop);
      stop();
    }
  }
}
