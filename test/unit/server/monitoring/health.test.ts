import { expect, test } from "vitest";
import type { LogStatus } from "../../../../src/log-status.ts";
import { liveness, type NodeState, readiness } from "../../../../src/server/monitoring/health.ts";
import { readingsOf, type ServerReadings } from "../../../../src/server/rpc/readings.ts";
import { runServing } from "../../../support/oracle/serving.ts";

const { serving } = runServing();
const IDLE = readingsOf({ serving, version: "1.0.0", startedAtMs: 0 });
const FORMING: LogStatus = {
  node: 1,
  clusterId: undefined,
  role: "forming",
  ballot: undefined,
  epoch: undefined,
  leader: undefined,
  last: undefined,
  durableThrough: undefined,
  decidedThrough: undefined,
  appliedThrough: undefined,
  compactedThrough: undefined,
  diskRoom: "enough",
  members: [],
  peers: [{ node: 2, connected: false, problem: "ECONNREFUSED", lag: undefined, lacking: [] }],
  problems: ["node 3 has another list"],
  work: [],
  lastFault: undefined,
};

const stateOf = (readings: Partial<ServerReadings>, rest: Partial<NodeState> = {}): NodeState => ({
  readings: { ...IDLE, ...readings },
  hasFailed: false,
  isStopping: false,
  ...rest,
});
const ready = (state: NodeState): string => {
  const { isHealthy, text } = readiness(state, { mustLead: false });
  return `${isHealthy ? 200 : 503} ${text}`;
};

test("a node is ready if it serves or knows the leader", () => {
  expect(ready(stateOf({ serving: true }))).toMatch(/^200 /);
  expect(ready(stateOf({ leaderEndpoint: "10.0.0.2:50551" }))).toMatch(/^200 .*10\.0\.0\.2:50551/);
  expect(ready(stateOf({}))).toMatch(/^503 /);
});

test("a lost leader does not count for readiness, even if no quorum can elect another", () => {
  const peer = { node: 2, connected: true, problem: undefined, lag: 0, lacking: [] };
  const log: LogStatus = { ...FORMING, role: "follower", leader: 2, problems: [], peers: [peer] };
  const known = { role: "follower", leaderEndpoint: "10.0.0.2:50551" } as const;
  expect(ready(stateOf({ ...known, log }))).toMatch(/^200 /);
  expect(
    ready(stateOf({ ...known, log: { ...log, peers: [{ ...peer, connected: false }] } })),
  ).toBe("503 no leader is known since node 2 became unreachable; this node cannot reach node 2");
});

test("a node without its disk is not ready until it has replaced the member that had it", () => {
  const known = { role: "follower", leaderEndpoint: "10.0.0.2:50551" } as const;
  const voter = (id: number, address: string) => ({ id, role: "voter", address }) as const;
  const learner = { id: 4, role: "learner", address: "10.0.0.1:51001" } as const;
  const members = [voter(2, "10.0.0.2:51001"), voter(3, "10.0.0.3:51001")];
  const readyAmong = (...others: LogStatus["members"]): string =>
    ready(
      stateOf({
        ...known,
        log: { ...FORMING, role: "follower", node: 4, members: [...members, ...others], peers: [] },
      }),
    );
  expect(readyAmong(learner, voter(1, "10.0.0.1:51001"))).toMatch(
    /^503 node 1 lost its disk at this address: run `tsoracle admin replace 1 4`/,
  );
  expect(readyAmong(learner)).toMatch(/^200 /);
  expect(readyAmong(voter(4, "10.0.0.1:51001"))).toMatch(/^200 /);
  expect(readyAmong()).toMatch(/^503 this node is not a member/);
});

test("only the node that serves is ready for a balancer that needs the leader", () => {
  const asked = { mustLead: true };
  expect(readiness(stateOf({ serving: true }), asked).isHealthy).toBe(true);
  expect(readiness(stateOf({ leaderEndpoint: "10.0.0.2:50551" }), asked)).toEqual({
    isHealthy: false,
    text: expect.stringContaining("10.0.0.2:50551"),
  });
});

test("a node that is not ready says why", () => {
  expect(ready({ readings: undefined, hasFailed: false, isStopping: false })).toBe(
    "503 this node is opening its data",
  );
  expect(ready(stateOf({ log: FORMING }))).toMatch(
    /^503 .*; the cluster has not formed yet; node 3 has another list; this node cannot reach node 2: .*$/,
  );
  const work = [{ type: "restoring", peer: undefined, slot: 9, bytes: 5, of: 10 }] as const;
  expect(
    ready(stateOf({ log: { ...FORMING, role: "follower", problems: [], peers: [], work } })),
  ).toMatch(/^503 .*; it is restoring a snapshot$/);
  expect(ready(stateOf({ serving: true }, { isStopping: true }))).toBe(
    "503 this node is shutting down",
  );
  expect(ready(stateOf({ serving: true }, { hasFailed: true }))).toBe(
    "503 this node has stopped: see its log for the cause",
  );
});

test("a write that has been in flight for more than 10 s keeps a node from being ready", () => {
  expect(ready(stateOf({ serving: true, oldestCommitMs: 10_000 }))).toMatch(/^200 /);
  expect(ready(stateOf({ serving: true, oldestCommitMs: 10_001 }))).toMatch(/^503 .*write.*10 s/);
});

test("a node is alive until it has stopped by itself", () => {
  expect(liveness({ hasFailed: false }).isHealthy).toBe(true);
  expect(liveness({ hasFailed: true })).toEqual({
    isHealthy: false,
    text: "this node has stopped: see its log for the cause",
  });
});
