/** A TLS failure is reported even if the peer was already reported as unreachable. */
import { once } from "node:events";
import { createServer } from "node:net";
import { createServer as createTlsServer } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { grpcTransport } from "../../../src/paxos/transport/grpc.ts";
import { reservePort } from "../../support/processes/ports.ts";
import { readPem } from "../../support/tls-fixtures.ts";
import { identityOf, ReceivedLog } from "../../support/wire/peer-raw.ts";

const createTls = (name: string) => ({
  cert: readPem(`nodes/${name}.pem`),
  key: readPem(`nodes/${name}.key`),
  ca: readPem("nodes/authority.pem"),
});

/** A TLS handshake record with a message of an unassigned type. */
const UNKNOWN_HANDSHAKE = Uint8Array.of(22, 3, 3, 0, 4, 99, 0, 0, 0);

test.each([
  {
    failure: "an invalid handshake",
    server: createServer((socket) => socket.once("data", () => socket.end(UNKNOWN_HANDSHAKE))),
    reason: "unexpected message",
  },
  {
    failure: "an expired certificate",
    server: createTlsServer({ ...createTls("expired"), ALPNProtocols: ["h2"] }),
    reason: "CERT_HAS_EXPIRED",
  },
])("reports $failure once, after a refused connection", async ({ server, reason }) => {
  const port = await reservePort();
  const received = new ReceivedLog();
  const open = grpcTransport({ listen: "127.0.0.1:0", reconnectMaxMs: 50, tls: createTls("node") });
  const transport = await open(identityOf(1), received);
  onTestFinished(() => transport.close());
  const listReports = () => received.problems.map(({ detail }) => detail);
  transport.setPeers(new Map([[2 as NodeId, `127.0.0.1:${port}`]]));
  await expect.poll(listReports).toHaveLength(1);

  let connections = 0;
  server.on("connection", (socket) => {
    connections += 1;
    socket.on("error", () => undefined); // the node may reset the connection
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  await expect.poll(() => connections).toBeGreaterThan(12);
  expect(listReports()).toEqual([
    expect.stringContaining("ECONNREFUSED"),
    expect.stringContaining(reason),
  ]);
});
