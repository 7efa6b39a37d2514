import type { PeerInfo } from "@nats-io/jetstream";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { PortReply } from "../../../../src/backends/logs/jetstream/monitoring.ts";
import {
  listServerRequirements,
  type Survey,
} from "../../../../src/backends/logs/jetstream/servers.ts";
import { property } from "../../../support/property.ts";

const NAMES = ["a", "b", "c"];
const CONNECTED = { server_id: "live-a", server_name: "a", version: "2.11.0", cluster: "trial" };

/** The clusters `live` and `staging` have the same names, and differ only in their IDs. */
function answer(cluster: string, name: string, flushesEveryWrite = true, version = "2.11.0") {
  const peers = NAMES.filter((other) => other !== name).map((other) => `${cluster}-${other}`);
  const server = { id: `${cluster}-${name}`, name, version, flushesEveryWrite, peers };
  return { status: "answered", origin: `http://${server.id}`, server } as const;
}

/** Returns a group whose leader is `a`, and whose replica `c` has the given state. */
function createGroup(last: Partial<PeerInfo> = {}) {
  const running = { current: true, offline: false, active: 1e8, lag: 0 };
  const replicas = [
    { ...running, name: "b" },
    { ...running, name: "c", ...last },
  ];
  return { name: "trial", leader: "a", replicas };
}

function listUnmet(replies: readonly PortReply[], changes: Partial<Survey> = {}): string[] {
  return listServerRequirements({
    connected: CONNECTED,
    groups: [createGroup()],
    replies,
    ...changes,
  })
    .filter(({ isMet }) => !isMet)
    .map(({ setting, owner, value }) => `${setting} of ${owner} is ${value}`);
}

const PORT = fc.record({
  cluster: fc.constantFrom("live", "live", "staging", "unreachable"),
  name: fc.constantFrom(...NAMES),
});
/** The states in which the leader reports a replica that is down. */
const DOWN = fc.constantFrom<Partial<PeerInfo>>({ offline: true }, { active: 3e9 }, { active: 0 });

property(
  "a start on JetStream needs every running replica to show that it flushes",
  fc.property(
    fc.array(PORT, { maxLength: 16, size: "max" }),
    fc.option(fc.constantFrom(...NAMES), { freq: 2, nil: undefined }),
    fc.option(DOWN, { freq: 2, nil: undefined }),
    (ports, unsafe, down) => {
      const running = down === undefined ? NAMES : ["a", "b"];
      const replies = ports.map(({ cluster, name }): PortReply => {
        if (cluster === "staging") return answer(cluster, name);
        if (cluster === "live" && running.includes(name)) {
          return answer(cluster, name, name !== unsafe);
        }
        return { status: "failed", origin: `http://${name}`, reason: "ECONNREFUSED" };
      });
      const isShown = (name: string) =>
        name !== unsafe && ports.some((port) => port.cluster === "live" && port.name === name);
      const unmet = listUnmet(replies, { groups: [createGroup(down)] });
      expect(unmet.length === 0).toBe(running.every(isShown));
    },
  ),
  { runs: 2_000, quickRuns: 500 },
);

test("servers that were silent under load do not excuse a majority", () => {
  const group = createGroup();
  const replicas = group.replicas.map((replica) => ({ ...replica, active: 3e9 }));
  expect(listUnmet([answer("live", "a")], { groups: [{ ...group, replicas }] })).toEqual([
    "sync_interval of b, c is unknown",
  ]);
});

test("a server that stores only the bucket is checked, and one that stores nothing is not", () => {
  const replies = [...NAMES.map((name) => answer("live", name)), answer("live", "d", false)];
  expect(listUnmet(replies)).toEqual([]);
  expect(listUnmet(replies, { groups: [createGroup(), createGroup({ name: "d" })] })).toEqual([
    "sync_interval of d is a duration",
  ]);
});

test("a client of a leaf node recognises the servers by their names", () => {
  const connected = { ...CONNECTED, server_id: "leaf", server_name: "leaf", cluster: "edge" };
  const replies = NAMES.map((name) => answer("live", name));
  expect(listUnmet(replies, { connected })).toEqual([]);
});

test.for([
  ["2.9.25", false],
  ["2.10.7", false],
  ["2.10.28", false],
  ["2.10.29", true],
  ["2.11.0", true],
  ["3.0.0-RC.1", true],
] as const)("whether release %s is safe, on any replica, is %s", ([version, isSafe]) => {
  const expected = (name: string) =>
    isSafe ? [] : [`version of the server ${name} is ${version}`];
  const others = [answer("live", "a"), answer("live", "b")];
  expect(listUnmet([...others, answer("live", "c", true, version)])).toEqual(expected("c"));
  const connected = { ...CONNECTED, version };
  expect(listUnmet([...others, answer("live", "c")], { connected })).toEqual(expected("a"));
});
