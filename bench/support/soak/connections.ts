/**
 * Opens connections that stay idle, and others that are reset in the middle of a request. Runs as a
 * child process of the benchmark, which sets the duration.
 *
 *     node --import tsx bench/support/soak/connections.ts ADDRESS...
 */
import { setTimeout as delay } from "node:timers/promises";
import { OracleClient } from "tsoracle/client";
import { callFrames, Http2Peer } from "../../../test/support/wire/http2-peer.ts";

/** Each server gets this many clients that call once, and this many connections that never call. */
const IDLE = 10;
/** The maximum delay before a request is aborted, and between two aborted requests. */
const PAUSE_MS = 50;

process.on("message", async ({ seconds }: { readonly seconds: number }) => {
  const ms = seconds * 1_000;
  const connections = process.argv
    .slice(2)
    .flatMap((address) => [
      breakOff(address, performance.now() + ms),
      ...Array.from({ length: IDLE }, () => askOnce(address, ms)),
      ...Array.from({ length: IDLE }, () => connectOnly(address, ms)),
    ]);
  await Promise.all(connections);
  process.send?.("they are gone");
});
process.channel?.ref(); // keeps the process alive, because the probe unrefs the channel
process.send?.("ready");

async function breakOff(address: string, endsAt: number): Promise<void> {
  const call = callFrames(1, "GetSeq", { key: "orders", count: 1 });
  while (performance.now() < endsAt) {
    const peer = await Http2Peer.open(address);
    peer.write(call.subarray(0, Math.ceil(Math.random() * call.length)));
    await delay(Math.random() * PAUSE_MS);
    peer.socket.resetAndDestroy();
    await delay(Math.random() * PAUSE_MS);
  }
}

async function askOnce(address: string, ms: number): Promise<void> {
  await using client = OracleClient.connect(address, { deadlineMs: 600_000 });
  await client.getTs();
  await delay(ms);
}

async function connectOnly(address: string, ms: number): Promise<void> {
  const peer = await Http2Peer.open(address);
  await delay(ms);
  peer.destroy();
}
