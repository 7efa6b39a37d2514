import { expect, test } from "vitest";
import { StatusHistory } from "../../../../src/server/monitoring/history.ts";
import { type Status, statusOf } from "../../../../src/server/monitoring/status.ts";
import type { ServerReadings } from "../../../../src/server/rpc/readings.ts";
import {
  followerReadings,
  logStatus,
  peerStatus,
  processReadings,
  START_MS,
  serverReadings,
} from "../../../support/readings.ts";

function status(server: ServerReadings): Status {
  const process = processReadings();
  const history = new StatusHistory();
  history.record({ server, process }, START_MS);
  return statusOf({ server, process, history, nowMs: START_MS });
}

const rowsOf = ({ nodes }: Status): readonly string[] =>
  nodes.map(({ node, role, state }) => `${node} ${role}: ${state}`);

test("a leader shows the progress of each node", () => {
  const peers = [peerStatus(2, { lag: 5_000 }), peerStatus(3, { connected: false })];
  const shown = status(serverReadings({ log: logStatus({ peers }) }));
  expect(shown).toMatchObject({
    health: "degraded",
    summary: "node 1 leads, 1 of 3 in sync, no node may fail",
    leader: { name: "node 1", endpoint: "10.0.0.1:50551", epoch: `${7n << 64n}` },
  });
  expect(rowsOf(shown)).toEqual([
    "1 leader: in sync",
    "2 follower: 5,000 entries behind",
    "3 follower: not connected",
  ]);
});

test("a node that loads a snapshot shows its progress", () => {
  const work = [{ type: "sending", peer: 3, slot: 9, bytes: 30, of: 120 }] as const;
  const shown = status(serverReadings({ log: logStatus({ work }) }));
  expect(rowsOf(shown)).toContain("3 follower: loading a snapshot");
  expect(shown.warnings).toMatchObject([{ node: 3, problem: expect.stringContaining("25 %") }]);
});

test("an application that is not ready or seconds behind is not in sync", () => {
  const memory = { stateBytes: 0, maxStateBytes: 100, warningBytes: 50 };
  const application = {
    isReady: false,
    behind: [2],
    memory,
    commands: [],
  };
  const rows = rowsOf(status(serverReadings({ log: logStatus({ application }) })));
  expect(rows.slice(0, 2)).toEqual(["1 leader: catching up", "2 follower: catching up"]);
});

test("a follower shows who leads, where, and which nodes it reaches", () => {
  const shown = status(followerReadings());
  expect(shown).toMatchObject({
    health: "ok",
    summary: "node 1 leads, according to node 2",
    leader: { name: "node 1", endpoint: "10.0.0.1:50551" },
  });
  expect(rowsOf(shown)).toEqual([
    "1 leader: connected",
    "2 follower: in sync",
    "3 follower: connected",
  ]);
});

test("without a leader the reason is the summary", () => {
  const peers = [peerStatus(1, { connected: false }), peerStatus(3, { connected: false })];
  expect(status(followerReadings({ peers }))).toMatchObject({
    health: "down",
    summary: "no leader: 1 of 3 voters can be reached, but 2 are needed",
    leader: undefined,
  });
});

test("a single server has no peers, and its last fault is not reported as a problem", () => {
  expect(status(serverReadings({ lastFault: "epoch 3 has ended" }))).toMatchObject({
    health: "ok",
    summary: "this server is serving clients",
    nodes: [],
  });
});
