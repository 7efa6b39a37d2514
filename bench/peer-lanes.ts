/**
 * Why the peer transport has lanes: round trips on the control lane while bulk messages are in
 * flight, with each connection throttled, in one process.
 *
 *     npx tsx bench/peer-lanes.ts [--mib 16] [--rate-mib 16] [--seconds 5]
 */
import { createHistogram } from "node:perf_hooks";
import { parseArgs } from "node:util";
import type { NodeId, Slot } from "../src/base/ids.ts";
import { createEntry } from "../src/paxos/core/model/entry.ts";
import type { AcceptMessage, HeartbeatMessage } from "../src/paxos/core/model/messages.ts";
import { grpcTransport } from "../src/paxos/transport/grpc.ts";
import { PeerProxy } from "../test/support/wire/peer-proxy.ts";
import { claimOf, ReceivedLog } from "../test/support/wire/peer-raw.ts";

const MIB = 1024 * 1024;
const { values } = parseArgs({
  options: { mib: { type: "string" }, "rate-mib": { type: "string" }, seconds: { type: "string" } },
});
const inFlight = Number(values.mib ?? 16);
const rate = Number(values["rate-mib"] ?? 16) * MIB;
const seconds = Number(values.seconds ?? 5);
/** Pause between a heartbeat's answer and the next heartbeat, ms. */
const EVERY_MS = 5;

const ballot = { round: 1, prio: 0, node: 1 as NodeId };
const payload = new Uint8Array(MIB - 100).fill(7);

function bulk(base: number): AcceptMessage {
  const entry = createEntry({
    slot: (base + 1) as Slot,
    origin: ballot,
    kind: "app",
    payload,
    previousChain: 0,
  });
  return {
    type: "accept",
    ballot,
    base: base as Slot,
    baseChain: 0,
    entries: [entry],
    decidedThrough: 0 as Slot,
  };
}

const heartbeat = (round: number): HeartbeatMessage => ({
  type: "heartbeat",
  round,
  decidedThrough: 0 as Slot,
  readSeq: 0,
  configVersion: 1,
});

const [receivedA, receivedB] = [new ReceivedLog(), new ReceivedLog()];
const open = grpcTransport({ listen: "127.0.0.1:0" });
const a = await open(claimOf(1), receivedA);
const b = await open(claimOf(2), receivedB);
const [way, back] = [new PeerProxy(), new PeerProxy()];
way.open(b.address);
back.open(a.address);
a.setPeers(new Map([[2 as NodeId, way.address]]));
b.setPeers(new Map([[1 as NodeId, back.address]]));
while (a.links()[0]?.open.length !== 3 || b.links()[0]?.open.length !== 3)
  await new Promise((resolve) => setTimeout(resolve, 5));

/** Measures round trips for `--seconds`, with bulk messages always in flight or without any. */
async function measure(withBulk: boolean): Promise<void> {
  const histogram = createHistogram();
  let base = 0;
  let received = 0;
  let sentAt = 0;
  let round = 0;
  let ended = false;
  const beat = (): void => {
    if (ended) return;
    round += 1;
    sentAt = performance.now();
    a.send(2 as NodeId, heartbeat(round));
  };
  const sendBulk = (): void => {
    base += 1;
    a.send(2 as NodeId, bulk(base));
  };
  receivedB.reply = (message) => {
    receivedB.messages.length = 0;
    if (message.type === "heartbeat") b.send(1 as NodeId, message);
    if (message.type !== "accept") return;
    received += 1;
    if (!ended) setImmediate(sendBulk);
  };
  receivedA.reply = (message) => {
    receivedA.messages.length = 0;
    if (message.type !== "heartbeat") return;
    histogram.record(Math.max(1, Math.round((performance.now() - sentAt) * 1_000)));
    setTimeout(beat, EVERY_MS);
  };
  if (withBulk) for (let piece = 0; piece < inFlight; piece++) sendBulk();
  beat();
  const from = performance.now();
  await new Promise((resolve) => setTimeout(resolve, seconds * 1_000));
  ended = true;
  const took = (performance.now() - from) / 1_000;
  const ms = (us: number): string => (us / 1_000).toFixed(2);
  console.log(
    `${withBulk ? `${inFlight} MiB of bulk in flight` : "no bulk"}: ${histogram.count} round trips, ms p50 ${ms(histogram.percentile(50))} ` +
      `p99 ${ms(histogram.percentile(99))} max ${ms(histogram.max)}; bulk ${(received / took).toFixed(1)} MiB/s`,
  );
  while (a.links()[0]?.queuedBytes !== 0) await new Promise((resolve) => setTimeout(resolve, 5));
  await new Promise((resolve) => setTimeout(resolve, 100));
}

await measure(false);
way.throttle(rate);
back.throttle(rate);
console.log(`each connection throttled to ${rate / MIB} MiB/s`);
await measure(false);
await measure(true);
way.throttle(Number.POSITIVE_INFINITY);
console.log("not throttled");
await measure(true);
await Promise.all([a.close(), b.close()]);
way.end();
back.end();
