import { expect, test } from "vitest";
import { listedEndpoint, resolveMembership } from "../../../src/cli/serve/membership.ts";
import type { ServePaxosFlags } from "../../../src/cli/serve/options.ts";

const FOUNDER = {
  nodeId: 2,
  peers: "1=a:7000,2=b:7000,3=c:7000",
  tsoPeers: "1=a:5000,2=b:5000,3=c:5000",
  join: "a:7000,b:7000,c:7000",
  dataDir: "/data",
};
const resolve = (flags: object) => resolveMembership(flags as ServePaxosFlags);

test("a founder may join, at its address in the lists", () => {
  expect(resolve(FOUNDER)).toMatchObject({
    node: 2,
    address: "b:7000",
    endpoint: "b:5000",
    join: { through: ["a:7000", "b:7000", "c:7000"], address: "b:7000" },
  });
});

test("a member's client endpoint is found by its address, whatever id the cluster assigned", () => {
  const { peers, endpoints } = resolve(FOUNDER);
  const endpointOf = (id: number, address: string) =>
    listedEndpoint({ peers, endpoints }, { id: id as never, address });
  expect(endpointOf(4, "b:7000")).toBe("b:5000");
  expect(endpointOf(3, "a:7000")).toBe("a:5000");
  expect(endpointOf(3, "moved:7000")).toBe("c:5000");
  expect(endpointOf(5, "d:7000")).toBeUndefined();
});

test("a new machine needs addresses that others can reach, and members that it can ask", () => {
  const joiner = { join: "a:7000", listen: "d:5000", peerListen: "d:7000", dataDir: "/data" };
  expect(resolve(joiner)).toMatchObject({ node: undefined, address: "d:7000", endpoint: "d:5000" });
  for (const [wrong, reason] of [
    [{ peerListen: "0.0.0.0:7000" }, "at 0.0.0.0:7000: add --peer-advertise HOST:PORT"],
    [{ peerListen: "d:0" }, "at d:0: add --peer-advertise HOST:PORT"],
    [{ listen: "[::]:5000" }, "at [::]:5000: add --advertise HOST:PORT"],
    [{ join: "nowhere" }, '--join: "nowhere" is not HOST:PORT'],
    [{ join: "a:7000,b:0" }, "--join: no node can be reached at b:0"],
  ] as const) {
    expect(() => resolve({ ...joiner, ...wrong })).toThrow(
      expect.objectContaining({ exitCode: 2, message: expect.stringContaining(reason) }),
    );
  }
});
