/**
 * `tsoracle status` against a cluster of real nodes, while it is formed, whole, and falling apart.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { permitCluster } from "../../support/first-start.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { type Ended, Processes, type Running } from "../../support/processes/server-process.ts";

interface Report {
  readonly health: string;
  readonly summary: string;
  readonly findings: readonly string[];
  readonly nodes: readonly {
    readonly endpoint: string;
    readonly node?: number;
    readonly leads?: boolean;
    readonly problem?: string;
  }[];
}

const processes = new Processes();
const nodes: Running[] = [];
let commands: readonly (readonly string[])[];
let endpoints: readonly string[];

beforeAll(async () => {
  const ports = await reservePorts(6);
  const list = (from: number): string =>
    [0, 1, 2].map((at) => `${at + 1}=127.0.0.1:${ports[from + at]}`).join(",");
  endpoints = [0, 1, 2].map((at) => `127.0.0.1:${ports[at]}`);
  const root = processes.directory();
  permitCluster(`${root}/1`);
  commands = endpoints.map((endpoint, at) => [
    ...[
      "serve",
      "paxos",
      "--node-id",
      `${at + 1}`,
      "--peers",
      list(3),
      "--tso-peers",
      list(0),
      "--listen",
      endpoint,
    ],
    ...["--data-dir", `${root}/${at + 1}`, "--log", "warn"],
  ]);
});
afterAll(() => processes.end());

/** Every node has long enough to answer, however busy this machine is. */
const ask = (asked: readonly string[], ...args: readonly string[]): Promise<Ended> =>
  processes.run(["status", "--timeout", "10s", "--endpoints", asked.join(","), ...args]);

/** Asks until it is so. The test's own deadline ends it. */
async function until(
  isSo: (report: Report) => boolean,
  asked: readonly string[] = endpoints,
): Promise<{
  readonly report: Report;
  readonly code: number | undefined;
  readonly stderr: string;
}> {
  for (;;) {
    const { code, stdout, stderr } = await ask(asked, "-w", "json");
    const report: Report = JSON.parse(stdout);
    if (isSo(report)) return { report, code, stderr };
  }
}

function started(at: number): Running {
  const node = processes.start(commands[at] ?? []);
  nodes[at] = node;
  return node;
}

/** Where the leader is in the list. */
const leaderIn = ({ nodes: reports }: Report): number =>
  reports.findIndex(({ leads }) => leads === true);

describe("a cluster's status", () => {
  test("lists each unreachable node with the reason, and exits with 1", async () => {
    const { code, stdout, stderr } = await ask(endpoints);
    expect(stdout.split("\n")).toEqual([
      "down: none of the 3 nodes answers",
      "",
      "  ENDPOINT",
      ...endpoints.map((endpoint) => `  ${endpoint}  connect ECONNREFUSED ${endpoint}`),
      "",
    ]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `error: no response from ${endpoints.join(", ")}\n`,
    });
  });

  test("a node that waits for the others says so", async () => {
    started(0);
    const refused = (findings: readonly string[]): boolean =>
      findings.length === 2 && findings.every((each) => each.includes("ECONNREFUSED"));
    const { report, code, stderr } = await until(
      ({ findings }) => refused(findings),
      endpoints.slice(0, 1),
    );
    expect(report.summary).toBe("down: the cluster has not formed yet");
    expect(report.findings).toEqual([
      expect.stringMatching(/^node 1 cannot reach node 2: connect ECONNREFUSED/),
      expect.stringMatching(/^node 1 cannot reach node 3: connect ECONNREFUSED/),
    ]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: "error: these nodes cannot serve clients\n",
    });
  });

  test("shows the leader and the logs of a healthy cluster or of any of its nodes, and exits with 0", async () => {
    started(1);
    started(2);
    const { report, code, stderr } = await until(({ health }) => health === "ok");
    const leader = leaderIn(report);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expect(report.summary).toBe(`ok: node ${leader + 1} leads, 3 of 3 in sync, 1 node may fail`);
    expect(report.nodes.map(({ endpoint, node }) => ({ endpoint, node }))).toEqual(
      endpoints.map((endpoint, at) => ({ endpoint, node: at + 1 })),
    );
    const positive = expect.stringMatching(/^[1-9]\d*$/);
    expect(report.nodes[leader]).toMatchObject({
      role: "leader",
      serving: true,
      lag: "0",
      epoch: expect.toSatisfy((text) => BigInt(text) % 2n ** 64n === BigInt(leader + 1) << 16n),
      log: {
        role: "leader",
        leader: leader + 1,
        clusterId: expect.stringMatching(/^[0-9a-f]{32}$/),
        ballot: expect.stringMatching(new RegExp(`^\\d+\\.0\\.${leader + 1}$`)),
        last: positive,
        durableThrough: positive,
        decidedThrough: positive,
        appliedThrough: positive,
        compactedThrough: "0",
        diskRoom: "enough",
        members: endpoints.map((endpoint, at) => ({
          node: at + 1,
          voter: true,
          address: expect.any(String),
          endpoint,
        })),
      },
    });
    for (const [at, endpoint] of endpoints.entries()) {
      const alone = await until(({ health }) => health === "ok", [endpoint]);
      expect(alone.report.summary).toMatch(
        new RegExp(
          `^ok: node \\d leads, (3 of 3 in sync|according to node ${at + 1}); query all voters`,
        ),
      );
      expect(alone.code).toBe(0);
    }
  });

  test("the frontier is found from any node, as timestamps are", async () => {
    for (const endpoint of endpoints) {
      expect(await processes.run(["frontier", "--endpoints", endpoint])).toMatchObject({
        code: 0,
        stdout: expect.stringMatching(/^\d{13}\n$/),
      });
    }
  });

  test("lists a paused node after the timeout", async () => {
    const { report: before } = await until(({ health }) => health === "ok");
    const paused = (leaderIn(before) + 1) % 3;
    nodes[paused]?.signal("SIGSTOP");
    const { report, code } = await until(({ health }) => health === "degraded");
    nodes[paused]?.signal("SIGCONT");
    expect(report.summary).toMatch(/^degraded: node \d leads, 2 of 3 in sync, no node may fail$/);
    expect(report.nodes[paused]).toEqual({
      endpoint: endpoints[paused],
      node: paused + 1,
      problem: expect.stringMatching(/^no (connection|answer) within 10s( \(waiting for .+\))?$/),
    });
    expect(code).toBe(1);
  });

  test("--watch reports a failover as it happens, and exits with 0 on SIGINT", async () => {
    const { report } = await until(({ health }) => health === "ok");
    const leader = leaderIn(report);
    const watching = processes.start([
      "status",
      "--watch",
      "--json",
      "--endpoints",
      endpoints.join(","),
    ]);
    const showed = (isIt: (at: number) => boolean) => () => {
      const reports: readonly Report[] = watching.stdout
        .split("\n")
        .slice(0, -1)
        .map((line) => JSON.parse(line));
      return reports.some((each) => each.health !== "down" && isIt(leaderIn(each)))
        ? true
        : undefined;
    };
    await watching.until(
      "it showed the leader",
      showed((at) => at === leader),
    );
    await nodes[leader]?.kill();
    await watching.until(
      "it showed the next leader",
      showed((at) => at >= 0 && at !== leader),
    );
    watching.signal("SIGINT");
    expect(await watching.ended).toMatchObject({ code: 0, stderr: "" });
  });

  test("--watch exits when its output is closed", async () => {
    const command = `"$0" "$1" status --watch --endpoints ${endpoints.join(",")} | head -n 1`;
    const piped = processes.start([], { wrapper: ["bash", "-o", "pipefail", "-c", command] });
    expect(await piped.ended).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^\d{4}-.*Z\n$/),
      stderr: "",
    });
  });

  test("shows no leader and exits with 1 if a majority is down", async () => {
    const { report } = await until(({ health }) => health === "degraded");
    await nodes[leaderIn(report)]?.kill();
    const left = nodes.findIndex(({ isOver }) => !isOver);
    const { report: last, code } = await until(
      ({ summary }) => summary.startsWith("down: no leader: "),
      endpoints.slice(left, left + 1),
    );
    expect(last.summary).toBe("down: no leader: 1 of 3 voters can be reached, but 2 are needed");
    expect(code).toBe(1);
  });
});
