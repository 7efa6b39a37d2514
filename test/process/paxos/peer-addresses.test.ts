/** The transports use a member's address as it is stored, whatever its spelling. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { checkHostPort } from "../../../src/lib/base/host-port.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { type GrpcPeerOptions, grpcTransport } from "../../../src/paxos/transport/grpc.ts";
import { readPem } from "../../support/tls-fixtures.ts";
import { identityOf, ReceivedLog } from "../../support/wire/peer-raw.ts";

const TLS = {
  ca: readPem("authority.pem"),
  key: readPem("server.key"),
  cert: readPem("server.pem"),
};
const WAIT = { timeout: 20_000 };

describe.each(["builtin", "grpc-js"] as const)("the %s transport", (implementation) => {
  /** Node 2 listens on `listen`, and node 1 dials it at the address that `spell` returns. */
  async function connect(options: GrpcPeerOptions, spell: (port: number) => string) {
    const open = grpcTransport({ implementation, ...options });
    const received = new ReceivedLog();
    const one = await open(identityOf(1), received);
    onTestFinished(() => one.close());
    const two = await open(identityOf(2), new ReceivedLog());
    onTestFinished(() => two.close());
    const address = spell(checkHostPort("the address", two.address).port);
    two.setPeers(new Map([[1 as NodeId, one.address]]));
    one.setPeers(new Map([[2 as NodeId, address]]));
    return { one, two, received, address };
  }

  test.each([
    ["[127.0.0.1]", TLS],
    ["LOCALHOST", undefined],
    ["127.1", undefined],
    ["[0:0::1]", undefined],
    ["[::1%1]", undefined],
  ])("listens and dials at the host %s", async (host, tls) => {
    const options = { listen: `${host}:0`, tls, allowInsecurePeer: host === "127.1" };
    const { one, two } = await connect(options, (port) => `${host}:${port}`);
    expect(two.address.replace(/\d+$/, "")).toBe(`${host}:`);
    await vi.waitFor(() => expect(one.links()[0]?.open).toHaveLength(3), WAIT);
  });

  test.each(["u@127.0.0.1", "127.0.0.1/"])(
    "reports a member with the host %s as unreachable, and does not guess its address",
    async (host) => {
      const { one, received, address } = await connect(
        { listen: "127.0.0.1:0" },
        (port) => `${host}:${port}`,
      );
      await vi.waitFor(() => expect(received.problems).not.toEqual([]), WAIT);
      expect(received.problems[0]?.fault).toBe("unreachable");
      expect(received.problems[0]?.detail).toContain(address);
      expect(received.problems[0]?.detail).toContain("is not HOST:PORT");
      expect(one.links()[0]?.open).toEqual([]);
      const asked = { node: 2 as NodeId, storageId: identityOf(2).storageId };
      expect(await one.whoListens?.(address, asked)).toEqual({ type: "nobody" });
    },
  );
});
