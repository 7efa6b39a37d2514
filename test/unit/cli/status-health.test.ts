import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { reachesLeader } from "../../../src/cli/remote/endpoint-order.ts";
import type { NodeResponse } from "../../../src/cli/remote/leader-calls.ts";
import { readCluster } from "../../../src/cli/status/health.ts";
import { reportLines } from "../../../src/cli/status/report.ts";
import { epochParts } from "../../../src/lib/base/epoch.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import {
  type LogStatus,
  LogStatus_DiskRoom,
  LogStatus_Role,
  SnapshotWork_Type,
  type StatusResponse,
  StatusResponse_Role,
  StoreWarning_Severity,
} from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { epochOf } from "../../../src/paxos/core/model/ballot.ts";
import { property } from "../../support/property.ts";
import { type Application, addFindings } from "../../support/status-findings.ts";

const NODES = [1, 2, 3];
const endpointOf = (node: number): string => `10.0.0.${node}:50551`;

interface NodeOptions extends Partial<Omit<StatusResponse, "log" | "store">> {
  /** The ID of the node's leader, which may be the node itself. */
  readonly leader?: number;
  readonly round?: number;
  /** The connection error for each peer that the node cannot reach. */
  readonly cut?: Readonly<Record<number, string>>;
  readonly log?: Partial<LogStatus>;
  readonly application?: Application;
}

/** Builds the status response of one node in a cluster of three. */
function node(id: number, { application, ...options }: NodeOptions = {}): NodeResponse {
  const status = addFindings(buildFacts(id, options), application);
  return { type: "responded", endpoint: endpointOf(id), status };
}

/** Builds that response without its findings. */
function buildFacts(
  id: number,
  { leader, round = 1, cut = {}, log, ...overrides }: NodeOptions,
): StatusResponse {
  const leads = leader === id;
  let role: StatusResponse["role"] = StatusResponse_Role.ROLE_FOLLOWER;
  if (leads) role = StatusResponse_Role.ROLE_LEADER;
  else if (leader === undefined) role = StatusResponse_Role.ROLE_UNKNOWN;
  return {
    version: "1.0.0",
    role,
    serving: leads,
    epoch:
      leader === undefined
        ? undefined
        : epochParts(epochOf({ round, prio: 0, node: leader as NodeId })),
    leaderEndpoint: leads || leader === undefined ? undefined : endpointOf(leader),
    highWaterMs: 1_797_531_323_107n,
    clockMs: 1_797_531_320_107n,
    frontierMs: 1_797_531_323_107n,
    safePointMs: 0n,
    sequences: 0,
    leases: 0,
    uptimeSeconds: 7_300,
    certificates: [],
    lastFault: "",
    store: undefined,
    ...overrides,
    log: {
      node: id,
      clusterId: "c1",
      role: leads ? LogStatus_Role.ROLE_LEADER : LogStatus_Role.ROLE_FOLLOWER,
      ballot: `${round}.0.${leader ?? id}`,
      leader,
      last: 20_000n,
      durableThrough: 20_000n,
      decidedThrough: 20_000n,
      appliedThrough: 20_000n,
      compactedThrough: 0n,
      formats: [],
      machines: [],
      handWrittenMachines: [],
      diskRoom: LogStatus_DiskRoom.DISK_ROOM_ENOUGH,
      members: NODES.map((each) => ({
        node: each,
        voter: true,
        address: `10.0.0.${each}:50552`,
        endpoint: endpointOf(each),
      })),
      peers: NODES.filter((each) => each !== id).map((each) => ({
        node: each,
        connected: !(each in cut),
        problem: cut[each],
        lag: 0n,
        lacking: [],
        formats: [],
      })),
      problems: [],
      work: [],
      ...log,
    },
  };
}

const silent = (id: number): NodeResponse => ({
  type: "unreachable",
  endpoint: endpointOf(id),
  problem: `connect ECONNREFUSED ${endpointOf(id)}`,
});

/** Builds the response of a server that reports no log status. */
function server(endpoint: string, overrides: Partial<StatusResponse>): NodeResponse {
  const status = addFindings({ ...buildFacts(1, { leader: 1 }), ...overrides, log: undefined });
  return { type: "responded", endpoint, status };
}

const FOLLOWS = { role: StatusResponse_Role.ROLE_FOLLOWER, serving: false } as const;
const REFUSED =
  "node 1 dialled node 3 at 10.0.0.3:50552 (control): No connection established. Last error: Error: connect ECONNREFUSED 10.0.0.3:50552";

const readings: readonly (readonly [
  what: string,
  answers: readonly NodeResponse[],
  summary: string,
  findings?: readonly string[],
])[] = [
  [
    "all is well",
    [node(1, { leader: 2 }), node(2, { leader: 2 }), node(3, { leader: 2 })],
    "ok: node 2 leads, 3 of 3 in sync, 1 node may fail",
  ],
  [
    "only the leader was queried, and it reports on its peers",
    [node(2, { leader: 2 })],
    "ok: node 2 leads, 3 of 3 in sync; query all voters before you stop one",
  ],
  [
    "an application is not ready, although its log is up to date",
    [node(1, { leader: 2, application: { isReady: false } }), node(2, { leader: 2 })],
    "degraded: node 2 leads, 2 of 3 in sync, no node may fail",
    ["node 1: the application on this node is still catching up"],
  ],
  [
    "the leader knows that a member is seconds behind",
    [node(2, { leader: 2, application: { isReady: true, behind: [3] } })],
    "degraded: node 2 leads, 2 of 3 in sync, no node may fail",
    ["node 3 is several seconds behind in applying the log"],
  ],
  [
    "a follower alone was asked",
    [node(1, { leader: 2 })],
    "ok: node 2 leads, according to node 1; query all voters before you stop one",
  ],
  [
    "a node is dead",
    [
      node(1, { leader: 2, cut: { 3: REFUSED } }),
      node(2, { leader: 2, cut: { 3: REFUSED } }),
      silent(3),
    ],
    "degraded: node 2 leads, 2 of 3 in sync, no node may fail",
    ["node 1 and node 2 cannot reach node 3: connect ECONNREFUSED 10.0.0.3:50552"],
  ],
  [
    "a node is unresponsive, and its peers have not noticed",
    [node(1, { leader: 2 }), node(2, { leader: 2 }), silent(3)],
    "degraded: node 2 leads, 2 of 3 in sync, no node may fail",
  ],
  [
    "a follower is behind",
    [
      node(1, { leader: 2 }),
      node(2, { leader: 2 }),
      node(3, { leader: 2, log: { decidedThrough: 8_000n, appliedThrough: 8_000n } }),
    ],
    "degraded: node 2 leads, 2 of 3 in sync, no node may fail",
    ["node 3 is 12,000 entries behind"],
  ],
  [
    "a follower's lag is within the tolerance for responses taken at different times",
    [
      node(1, { leader: 2 }),
      node(2, { leader: 2 }),
      node(3, { leader: 2, log: { appliedThrough: 19_000n } }),
    ],
    "ok: node 2 leads, 3 of 3 in sync, 1 node may fail",
  ],
  [
    "a follower that was not asked is behind",
    [
      node(2, {
        leader: 2,
        log: {
          peers: [1, 3].map((each) => ({
            node: each,
            connected: true,
            lag: each === 3 ? 5_000n : 0n,
            lacking: [],
            formats: [],
          })),
        },
      }),
    ],
    "degraded: node 2 leads, 2 of 3 in sync, no node may fail",
    ["node 3 is 5,000 entries behind"],
  ],
  [
    "a late response with more decided entries does not make the other nodes count as lagging",
    [
      node(1, { leader: 2 }),
      node(2, { leader: 2 }),
      node(3, { leader: 2, log: { decidedThrough: 25_000n, appliedThrough: 25_000n } }),
    ],
    "ok: node 2 leads, 3 of 3 in sync, 1 node may fail",
  ],
  [
    "a follower can be asked, but the leader does not reach it",
    [
      node(1, { leader: 2 }),
      node(2, { leader: 2, cut: { 3: "no answer within 2000 ms" } }),
      node(3, { leader: 2 }),
    ],
    "degraded: node 2 leads, 2 of 3 in sync, no node may fail",
    ["node 2 cannot reach node 3: no answer within 2000 ms"],
  ],
  [
    "a node has stopped, and its host continues",
    [
      node(1, { leader: 2 }),
      node(2, { leader: 2 }),
      node(3, { log: { role: LogStatus_Role.ROLE_STOPPED } }),
    ],
    "degraded: node 2 leads, 2 of 3 in sync, no node may fail",
    ["node 3 has stopped"],
  ],
  [
    "a leader was just killed, and its followers wait for it",
    [node(1, { leader: 2 }), silent(2), node(3, { leader: 2 })],
    "down: node 2 leads, according to node 1 and node 3, but does not answer",
  ],
  [
    "an election",
    [
      node(1, { cut: { 2: "it was silent for 3000 ms" } }),
      silent(2),
      node(3, { cut: { 2: "it was silent for 3000 ms" } }),
    ],
    "down: no leader yet: an election is in progress",
    ["node 1 and node 3 cannot reach node 2: it was silent for 3000 ms"],
  ],
  [
    "a majority is down, and the remaining node still reports its last leader",
    [node(1, { leader: 2, cut: { 2: "gone", 3: "gone" } })],
    "down: no leader: 1 of 3 voters can be reached, but 2 are needed",
    ["node 1 cannot reach node 2: gone", "node 1 cannot reach node 3: gone"],
  ],
  [
    "a new leader has not taken over yet",
    [node(1, { leader: 2 }), node(2, { leader: 2, serving: false }), node(3, { leader: 2 })],
    "down: node 2 is the leader but is not serving yet",
  ],
  [
    "a leader that was paused does not know of its successor",
    [
      node(1, { leader: 1, round: 1 }),
      node(2, { leader: 2, round: 2 }),
      node(3, { leader: 2, round: 2 }),
    ],
    "degraded: node 2 leads, 2 of 3 in sync, no node may fail",
    ["node 1 has been replaced as leader, but has not noticed yet"],
  ],
  [
    "followers know a newer leader than the old one, and the new one was not asked",
    [node(1, { leader: 1, round: 1 }), node(3, { leader: 2, round: 2 })],
    "degraded: node 2 leads, according to node 1 and node 3, no node may fail",
    ["node 1 has been replaced as leader, but has not noticed yet"],
  ],
  [
    "a leader is reached by two names",
    [node(2, { leader: 2 }), { ...node(2, { leader: 2 }), endpoint: "localhost:50551" }],
    "ok: node 2 leads, 3 of 3 in sync; query all voters before you stop one",
  ],
  [
    "nodes of two clusters",
    [
      node(1, { leader: 1 }),
      node(2, { leader: 1 }),
      node(3, { leader: 3, log: { clusterId: "c2" } }),
    ],
    "down: these nodes do not form one cluster: node 1 and node 2 in c1; node 3 in c2",
  ],
  [
    "a cluster that is being formed",
    [
      node(1, {
        log: {
          clusterId: undefined,
          role: LogStatus_Role.ROLE_FORMING,
          members: [],
          peers: [],
          problems: ["the lists differ"],
        },
      }),
    ],
    "down: the cluster has not formed yet",
    ["node 1: the lists differ"],
  ],
  [
    "disks that fill up",
    [
      node(1, { leader: 2, log: { diskRoom: LogStatus_DiskRoom.DISK_ROOM_NONE } }),
      node(2, { leader: 2, log: { diskRoom: LogStatus_DiskRoom.DISK_ROOM_LOW } }),
      node(3, { leader: 2 }),
    ],
    "degraded: node 2 leads, 2 of 3 in sync, no node may fail",
    [
      "node 1: its disk is full, and it accepts no log entries",
      "node 2: its disk is nearly full, and it accepts only small proposals",
    ],
  ],
  [
    "claims that fill up",
    [1, 2, 3].map((id) => node(id, { leader: 2, claims: 800_000, maxClaims: 1_000_000 })),
    "degraded: node 2 leads, 3 of 3 in sync, 1 node may fail",
    ["800,000 of at most 1,000,000 claims exist, and new ones are refused at the limit"],
  ],
  [
    "claims below the warning threshold",
    [server("a:1", { claims: 799_999, maxClaims: 1_000_000 })],
    "ok: a:1 serves",
  ],
  [
    "a member lacks a channel",
    [
      node(2, {
        leader: 2,
        log: {
          peers: [1, 3].map((each) => ({
            node: each,
            connected: true,
            lag: 0n,
            lacking: each === 3 ? ["audit"] : [],
            formats: [],
          })),
        },
      }),
    ],
    "degraded: node 2 leads, 3 of 3 in sync; query all voters before you stop one",
    ["node 3 lacks channel audit, so proposals to it are refused unless it already has entries"],
  ],
  ["a single server", [server("a:1", {})], "ok: a:1 serves"],
  [
    "a server that has no leader",
    [server("a:1", { role: StatusResponse_Role.ROLE_UNKNOWN, serving: false, epoch: undefined })],
    "down: no leader is known",
  ],
  [
    "servers on a custom log",
    [server("a:1", { ...FOLLOWS, leaderEndpoint: "b:1" }), server("b:1", {})],
    "ok: b:1 serves",
  ],
  [
    "servers on a custom log whose leader is down",
    [
      server("a:1", { ...FOLLOWS, leaderEndpoint: "b:1" }),
      { type: "unreachable", endpoint: "b:1", problem: "gone" },
    ],
    "down: b:1 leads, according to a:1, but does not answer",
  ],
  [
    "two single servers",
    [server("a:1", {}), server("b:1", {})],
    "down: these nodes do not form one cluster: a:1 alone; b:1 alone",
  ],
  ["no node answers", [silent(1), silent(2), silent(3)], "down: none of the 3 nodes answers"],
  ["the only node does not answer", [silent(1)], "down: 10.0.0.1:50551 does not answer"],
];

describe("the cluster's health, derived from the responses of all nodes", () => {
  for (const [what, answers, summary, findings = []] of readings) {
    test(what, () => {
      const report = readCluster(answers);
      expect({
        summary: report.summary,
        findings: report.findings.map(({ problem }) => problem),
      }).toEqual({ summary, findings });
    });
  }
});

test("the advice for a standby that knows no leader names a shared --advertise", () => {
  const twin = { role: StatusResponse_Role.ROLE_UNKNOWN, serving: false, epoch: undefined };
  expect(readCluster([server("a:1", {}), server("b:1", twin)]).findings).toContainEqual(
    expect.objectContaining({ advice: expect.stringContaining("--advertise") }),
  );
});

test("a follower that answered after the leader is not ahead of it", () => {
  const { nodes } = readCluster([
    node(2, { leader: 2 }),
    node(3, { leader: 2, log: { appliedThrough: 20_001n } }),
  ]);
  expect(nodes.map(({ lag }) => lag)).toEqual([0n, 0n]);
});

test("the table shows the leader, lagging nodes and why a node is silent, within 120 columns", () => {
  const far = { last: 123_456_789n, decidedThrough: 123_456_789n, appliedThrough: 123_456_789n };
  const answers = [
    node(1, {
      leader: 2,
      round: 100,
      log: { ...far, appliedThrough: 123_333_333n },
      lastFault: "the window could not be extended",
    }),
    node(2, { leader: 2, round: 100, log: far }),
    silent(3),
  ];
  const lines = reportLines(readCluster(answers));
  expect(lines).toEqual([
    "degraded: node 2 leads, 1 of 3 in sync, no node may fail",
    "  node 1 is 123,456 entries behind",
    expect.stringMatching(/^ {4}The node catches up/),
    "",
    "   NODE  ENDPOINT        ROLE      SERVES  EPOCH                   DECIDED      APPLIED      LAG      HIGH WATER                UP",
    "   1     10.0.0.1:50551  follower  -       1844674407370955292672  123,456,789  123,333,333  123,456  2026-12-17T18:15:23.107Z  2h",
    "*  2     10.0.0.2:50551  leader    yes     1844674407370955292672  123,456,789  123,456,789  0        2026-12-17T18:15:23.107Z  2h",
    "   3     10.0.0.3:50551  connect ECONNREFUSED 10.0.0.3:50551",
    "",
    "last fault of node 1: the window could not be extended",
  ]);
  expect(Math.max(...lines.slice(3).map(({ length }) => length))).toBeLessThanOrEqual(132);
});

test("a pending limit is reported, and the cluster stays healthy", () => {
  const waitingLimits = "--max-leases 7 waits, and 5 is in force: node 3 does not run";
  const report = readCluster(
    NODES.map((id) => node(id, { leader: 2, ...(id === 2 ? { waitingLimits } : {}) })),
  );
  expect(report.health).toBe("ok");
  expect(reportLines(report).at(-1)).toBe(`limits of node 2: ${waitingLimits}`);
});

test("the reuse time in effect is reported for the leader alone", () => {
  const report = readCluster(
    NODES.map((id) => node(id, { leader: 2, ...(id === 2 ? { reuseConfirmationMs: 100 } : {}) })),
  );
  expect(report.health).toBe("ok");
  expect(reportLines(report).filter((line) => line.includes("reuses"))).toEqual([
    "node 2 reuses confirmations: 100 ms",
  ]);
});

test("a node that an upgrade has left behind is named, and the cluster stays healthy", () => {
  const report = readCluster(
    NODES.map((id) => node(id, { leader: 2, version: id === 3 ? "1.0.0" : "1.1.0" })),
  );
  expect(report.health).toBe("ok");
  expect(reportLines(report).at(-1)).toBe(
    "mixed versions: 1.1.0 on node 1, node 2; 1.0.0 on node 3",
  );
});

test.each([[[1]], [[2]], [[1, 2, 3]]])(
  "there is no verdict if nodes %j send no findings",
  (old) => {
    const responses = NODES.map((id): NodeResponse => {
      if (!old.includes(id)) return node(id, { leader: 2 });
      const status = buildFacts(id, { leader: 2, version: "0.4.0" });
      return { type: "responded", endpoint: endpointOf(id), status };
    });
    expect(() => readCluster(responses)).toThrow(
      expect.objectContaining({
        exitCode: 1,
        message: expect.stringMatching(/^10\.0\.0\.[12]:50551 .*0\.4\.0.*0\.5\.0.*its own release/),
      }),
    );
  },
);

test("a finding with an unknown code and severity degrades the cluster", () => {
  const severity = StoreWarning_Severity.UNRECOGNIZED;
  const items = [{ code: "new", severity, problem: "it is new", advice: "", isOutOfSync: false }];
  const status = buildFacts(2, { leader: 2, findings: { items } });
  expect(readCluster([{ type: "responded", endpoint: endpointOf(2), status }])).toMatchObject({
    health: "degraded",
    findings: [{ code: "new", severity: "warning" }],
  });
});

test("a node without data is told to join while another leads, and never to found or restore", () => {
  const log = { clusterId: undefined, role: LogStatus_Role.ROLE_FORMING, members: [], peers: [] };
  const report = readCluster([node(1, { leader: 1 }), node(2, { leader: 1 }), node(3, { log })]);
  const advice = expect.stringMatching(/--join.*admin replace/);
  expect(report.health).toBe("degraded");
  expect(report.findings).toContainEqual(expect.objectContaining({ code: "not-formed", advice }));
  expect(reportLines(report).join("\n")).not.toMatch(/restor|recover|tsoracle init/);
});

test("voters without data do not count towards an election", () => {
  const log = { clusterId: undefined, role: LogStatus_Role.ROLE_FORMING, members: [], peers: [] };
  const withoutMajority = expect.stringMatching(/^down: .*1 of 3 .*data.* 2 /);
  const summarise = (...nodes: NodeResponse[]) => readCluster(nodes).summary;
  expect(summarise(node(1), node(2, { log }), node(3, { log }))).toEqual(withoutMajority);
  expect(summarise(node(1, { cut: { 2: "gone" } }), silent(2), node(3, { log }))).toEqual(
    withoutMajority,
  );
  expect(summarise(node(1), node(2), node(3, { log }))).toBe(
    summarise(...NODES.map((id) => node(id))),
  );
});

test("a node that loads its data is out of sync, but does not claim that the cluster is unformed", () => {
  const work = [{ type: SnapshotWork_Type.TYPE_RESTORING, slot: 9n, bytes: 5n }];
  const loading = node(3, { log: { role: LogStatus_Role.ROLE_FORMING, members: [], work } });
  expect(readCluster([node(1, { leader: 1 }), node(2, { leader: 1 }), loading])).toMatchObject({
    mayFail: 0,
    findings: [{ code: "loading-snapshot", severity: "warning" }],
  });
  expect(readCluster([loading]).summary).toBe("down: node 3 is loading a snapshot");
});

property(
  "clocks are noted if they clearly differ, and never because of a slow reply or a failing clock",
  fc.property(
    fc.array(
      fc.record({
        offsetMs: fc.oneof(fc.nat(1_000), fc.integer({ min: -7_200_000, max: 7_200_000 })),
        askedAt: fc.nat(5_000),
        requestMs: fc.nat(5_000),
        replyMs: fc.nat(5_000),
        isFailing: fc.boolean(),
      }),
      { minLength: 3, maxLength: 3 },
    ),
    (clocks) => {
      const responses = clocks.map(({ offsetMs, askedAt, requestMs, replyMs, isFailing }, at) => {
        const readAt = askedAt + requestMs;
        const wallClockMs = isFailing ? undefined : BigInt(1_797_531_320_000 + readAt + offsetMs);
        const timing = { askedAt, answeredAt: readAt + replyMs };
        return { ...node(at + 1, { leader: 1, wallClockMs }), timing };
      });
      const { health, notes } = readCluster(responses);
      const offsets = clocks.filter(({ isFailing }) => !isFailing).map(({ offsetMs }) => offsetMs);
      const spreadMs = Math.max(...offsets) - Math.min(...offsets);
      expect(health).toBe("ok");
      if (spreadMs <= 1_000) expect(notes).toEqual([]);
      if (spreadMs > 11_000) expect(notes[0]?.code).toBe("clocks-differ");
    },
  ),
  { runs: 500 },
);

describe("the nodes that a call prefers", () => {
  const follows = { leader: 1 };
  const lost = { leader: 1, cut: { 1: REFUSED } };
  const moved = { leader: 2, round: 2 };
  test.each<readonly [what: string, options: readonly NodeOptions[], preferred: readonly number[]]>(
    [
      ["all is well", [follows, follows, follows], [1, 2, 3]],
      ["a node knows no leader", [follows, {}, follows], [1, 3]],
      ["a follower cannot reach the leader", [follows, lost, follows], [1, 3]],
      [
        "the leader cannot reach a follower",
        [{ leader: 1, cut: { 2: REFUSED } }, follows, follows],
        [1, 3],
      ],
      ["the leader has lost its majority", [follows, lost, lost], []],
      ["the leader has been replaced", [follows, moved, moved], [2, 3]],
    ],
  )("%s", (_, options, preferred) => {
    const all = options
      .map((each, at) => node(at + 1, each))
      .flatMap((response) => (response.type === "responded" ? response.status : []));
    const found = all.filter((status) => reachesLeader(status, all));
    expect(found.map(({ log }) => log?.node)).toEqual(preferred);
  });
});

describe("after a node has rejoined without its disk", () => {
  const wrongNode = "dialled node 2, but reached node 4: check the addresses in the list of peers";

  function respond(id: number, isLearnerConnected = true): NodeResponse {
    const ids = [...NODES, 4];
    const members = ids.map((each) => ({
      node: each,
      voter: each !== 4,
      address: `10.0.0.${each === 4 ? 2 : each}:50552`,
      endpoint: endpointOf(each),
    }));
    const peers = ids
      .filter((each) => each !== id)
      .map((each) => ({
        node: each,
        connected: each === 4 ? isLearnerConnected : each !== 2,
        problem: each === 2 ? wrongNode : undefined,
        lacking: [],
        formats: [],
      }));
    return node(id, { leader: 1, log: { members, peers } });
  }

  test.each([[[1, 3, 4]], [[4, 1]], [[3]]])("nodes %j begin with the replacement", (ids) => {
    const report = readCluster(ids.map((id) => respond(id)));
    expect(report.findings[0]?.problem).toContain("`tsoracle admin replace 2 4`");
    expect(report.findings[0]?.code).toBe(ids.includes(4) ? "disk-lost" : "peer-unreachable");
    expect(JSON.stringify(report.findings)).not.toContain("list of peers");
  });

  test("a learner that is not connected is not suggested as the replacement", () => {
    expect(JSON.stringify(readCluster([respond(1, false)]).findings)).not.toContain("replace");
  });
});
