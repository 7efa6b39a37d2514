/** A server that is to end, or has lost its disk, and clients that do not help. */
import { execFileSync } from "node:child_process";
import { status } from "@grpc/grpc-js";
import { afterAll, describe, expect, test } from "vitest";
import { asUint64, granted, nextTimestamp } from "../../../support/oracle/served.ts";
import { Processes, type Server } from "../../../support/processes/server-process.ts";
import { locatePem } from "../../../support/tls-fixtures.ts";
import {
  callFrames,
  connected,
  Http2Peer,
  PREFACE,
  settings,
} from "../../../support/wire/http2-peer.ts";
import { RawClient } from "../../../support/wire/raw-client.ts";

const processes = new Processes();
const ends: (() => unknown)[] = [];
afterAll(async () => {
  for (const end of ends.splice(0)) end();
  await processes.end();
});

const FOREVER = ["--shutdown-grace", "1h"];
const SHORT = ["--shutdown-grace", "1s"];

/** Connects, and sends `bytes`. */
async function sending(address: string, ...bytes: readonly Uint8Array[]): Promise<void> {
  const socket = await connected(address);
  socket.on("error", () => undefined);
  for (const part of bytes) socket.write(part);
  ends.push(() => socket.destroy());
}

/** Two calls in flight at any time, from a process that stands still. */
async function frozen(server: Server): Promise<void> {
  const client = processes.start([
    "bench",
    "--mode",
    "seq",
    "--duration",
    "1d",
    "--warmup",
    "0s",
    "--endpoints",
    server.address,
  ]);
  const witness = clientOf(server);
  await expect
    .poll(async () => granted(await witness.call("Status"))["sequences"], { timeout: 30_000 })
    .toBeGreaterThan(0);
  client.signal("SIGSTOP");
}

function clientOf(server: Server): RawClient {
  const client = new RawClient(server.address);
  ends.push(() => client.close());
  return client;
}

/** Asks for megabytes, and reads nothing. */
async function neverReading(server: Server): Promise<void> {
  const witness = clientOf(server);
  const entries = Array.from({ length: 128 }, (_, index) => ({
    key: String(index).padStart(128, "k"),
    count: 1,
  }));
  granted(await witness.call("GetSeqBatch", { entries }));
  const peer = await Http2Peer.open(server.address, { 4: 2 ** 31 - 1 });
  ends.push(() => peer.destroy());
  peer.socket.pause();
  for (let stream = 1; stream < 2_000; stream += 2) {
    peer.write(callFrames(stream, "GetSeqBatch", { entries }));
  }
  await nextTimestamp(witness);
}

/**
 * The clients, and the grace that the server gives them: forever, where they have no call in
 * flight that could end.
 */
const CLIENTS: readonly (readonly [
  string,
  readonly string[],
  (server: Server) => Promise<void>,
])[] = [
  ["asks nothing now", FOREVER, async (server) => void (await nextTimestamp(clientOf(server)))],
  ["says nothing", FOREVER, ({ address }) => sending(address)],
  [
    "has said half of the preface",
    FOREVER,
    ({ address }) => sending(address, PREFACE.subarray(0, 10)),
  ],
  [
    "has begun, and answers nothing",
    FOREVER,
    ({ address }) => sending(address, PREFACE, settings()),
  ],
  ["stands still with calls in flight", SHORT, frozen],
  ["never reads", SHORT, neverReading],
  [
    "is within a TLS handshake",
    [...SHORT, "--tls-cert", locatePem("server.pem"), "--tls-key", locatePem("server.key")],
    ({ address }) => sending(address, Buffer.of(22, 3, 1)),
  ],
];

describe.concurrent("a signal ends the process though a client", () => {
  test.each(CLIENTS)("%s", async (_, args, connect) => {
    const server = await processes.serve(processes.directory(), args);
    await connect(server);
    expect(await server.stop()).toMatchObject({ code: 0 });
  });
});

test("a disk that fails ends the process, whatever clients do: a supervisor can start it again", async () => {
  const server = await processes.serve(processes.directory(), SHORT);
  for (const [, , connect] of CLIENTS.slice(0, 6)) await connect(server);
  // from now on the system refuses what it writes
  execFileSync("prlimit", ["--fsize=1", "--pid", String(server.pid)]);
  const asked = clientOf(server).call("GetSeq", { key: "a", count: 1 });
  expect(await server.ended).toMatchObject({ code: 1, stderr: expect.stringContaining("EFBIG") });
  expect((await asked).code).not.toBe(status.OK);
});

test("64 callers with gRPC's transparent retries receive each number once across restarts", async () => {
  const directory = processes.directory();
  let server = await processes.serve(directory);
  const { address } = server;
  const clients = Array.from(
    { length: 4 },
    () =>
      new RawClient(address, undefined, {
        "grpc.enable_retries": 1,
        "grpc.max_reconnect_backoff_ms": 100,
      }),
  );
  ends.push(() => {
    for (const client of clients) client.close();
  });
  const received: bigint[] = [];
  let unknown = 0;
  let isOver = false;
  const callers = Array.from({ length: 64 }, async (_, index) => {
    while (!isOver) {
      const reply = await (clients[index % clients.length] as RawClient).call("GetSeq", {
        key: "invoices",
        count: 1,
      });
      if (reply.code === status.OK) received.push(asUint64(granted(reply)["start"]));
      else if (!/^No connection established/.test(reply.message)) unknown += 1;
    }
  });
  for (let restart = 0; restart < 3; restart++) {
    const before = received.length;
    await expect.poll(() => received.length, { timeout: 60_000 }).toBeGreaterThan(before + 1_000);
    expect(await server.stop()).toMatchObject({ code: 0 });
    server = await processes.serve(directory, ["--listen", address]);
  }
  isOver = true;
  await Promise.all(callers);
  const { sequence } = granted(await clientOf(server).call("PeekSeq", { key: "invoices" }));
  expect(new Set(received).size, "each once").toBe(received.length);
  expect({ next: sequence, unknown }).toEqual({
    next: expect.objectContaining({ next: BigInt(received.length) }),
    unknown: 0,
  });
});
