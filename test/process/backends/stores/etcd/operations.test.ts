/** What operators do with servers on a real etcd: look at them, check their state, and move it. */

import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { openEtcd } from "../../../../../src/backends/stores/etcd/administration.ts";
import { put, transaction } from "../../../../../src/backends/stores/etcd/transactions.ts";
import { GrpcMember, METHODS } from "../../../../../src/backends/stores/etcd/wire.ts";
import { OracleClient } from "../../../../../src/client/index.ts";
import { createPrng } from "../../../../../src/lib/base/prng.ts";
import { Claimants } from "../../../../support/client/claimants.ts";
import { EtcdCluster } from "../../../../support/etcd/etcd-cluster.ts";
import { EtcdOracles } from "../../../../support/etcd/etcd-oracles.ts";
import { reservePorts } from "../../../../support/processes/ports.ts";
import { type Ended, logLines, Processes } from "../../../../support/processes/server-process.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

const processes = new Processes();

interface ReportedNode {
  readonly serving?: boolean;
  readonly leaderEndpoint?: string;
  readonly store?: { readonly members: readonly { readonly problem?: string }[] };
}

function isInformed({ serving, leaderEndpoint, store }: ReportedNode): boolean {
  const knowsLeader = serving === true || leaderEndpoint !== undefined;
  return knowsLeader && store?.members.every(({ problem }) => problem === undefined) === true;
}

test.skipIf(isMissing("etcd"))(
  "an etcd whose database is full is named, with the commands that help",
  async () => {
    const quota = ["--quota-backend-bytes", "2000000"];
    const etcd = await EtcdCluster.start({ members: 1, flags: quota });
    try {
      const [endpoint = ""] = etcd.endpoints;
      const member = new GrpcMember(endpoint, undefined);
      const write = transaction([], [put(Buffer.from("/x"), Buffer.alloc(100_000))], []);
      const failure = await until("it refuses writes", () =>
        member.call(METHODS.txn, write, { timeoutMs: 5_000, token: undefined }).then(
          () => undefined,
          (error: unknown) => error,
        ),
      );
      member.close();
      expect(String(failure)).toContain("database space exceeded");
      const store = openEtcd({ endpoints: etcd.endpoints });
      const status = await store.status().finally(() => store.close());
      expect(status?.members).toMatchObject([{ endpoint, leads: true, alarms: ["NOSPACE"] }]);
      const full = status?.warnings.find(({ about }) => about === "full");
      expect(full).toMatchObject({
        severity: "urgent",
        advice: expect.stringMatching(
          /(etcdctl --command-timeout 30m) compact --physical \d+; \1 .* defrag.*\1 alarm disarm/,
        ),
      });
    } finally {
      await etcd.close();
    }
  },
);

describe.skipIf(isMissing("etcd"))("the commands for servers on etcd", () => {
  let oracles: EtcdOracles;
  let exported: string;

  beforeAll(async () => {
    exported = join(processes.directory(), "oracle.export");
    oracles = await EtcdOracles.start(await EtcdCluster.start(), 2);
    await until("a server serves", () => oracles.leader());
    await oracles.allAnswer();
  });
  afterAll(async () => {
    await processes.end();
    await oracles.end();
  });

  const onEtcd = (...args: readonly string[]): Promise<Ended> =>
    processes.run([...args, "--etcd-endpoints", oracles.etcd.endpoints.join(",")]);

  async function leader(): Promise<number> {
    return until("a server serves", () => oracles.leader());
  }

  async function granted(key: string): Promise<bigint> {
    const client = OracleClient.connect(oracles.endpoints);
    try {
      return (await client.getSeq(key, 5)).start;
    } finally {
      await client.close();
    }
  }

  async function stopAll(): Promise<void> {
    for (const index of oracles.endpoints.keys()) oracles.signal(index, "SIGTERM");
    for (const index of oracles.endpoints.keys()) await oracles.ended(index);
  }

  async function startAll(): Promise<void> {
    for (const index of oracles.endpoints.keys()) oracles.restart(index);
    await leader();
  }

  test("status shows who serves, who waits, and the members of etcd", async () => {
    const args = ["status", "--endpoints", oracles.endpoints.join(",")];
    // A server's first check can precede the start of a member, or its own view of the leader.
    const asked = await until(
      "both servers know the leader and have reached all members",
      async () => {
        const { stdout } = await processes.run([...args, "--json"]);
        const report = JSON.parse(stdout);
        return report.nodes.every(isInformed) ? report : undefined;
      },
    );
    expect(asked.summary).toMatch(/^\w+: 127\.0\.0\.1:\d+ serves, 1 waits$/);
    const { code, stdout } = await processes.run(args);
    expect(code).toBe(0);
    expect(stdout).toMatch(/leader +yes/);
    expect(stdout).toMatch(/follower +waits/);
    expect(stdout.match(/MiB of 2,048 MiB/g)).toHaveLength(3);
  });

  test("a server that waits is ready, and has metrics of etcd", async () => {
    const endpoints = oracles.etcd.endpoints.join(",");
    const [port] = await reservePorts(1);
    const waiting = processes.start(
      [
        ...["serve", "etcd", "--listen", `127.0.0.1:${port}`, "--etcd-endpoints", endpoints],
        ...["--metrics-listen", "127.0.0.1:0"],
      ],
      { env: { TSORACLE_NO_METRICS: "false" } },
    );
    const line = await waiting.until("it served its metrics", () =>
      logLines(waiting.stderr).find(({ event }) => event === "metrics"),
    );
    const at = `http://${line["address"]}`;
    await until("it is ready", async () => (await fetch(`${at}/readyz`)).ok || undefined);
    expect((await fetch(`${at}/readyz?leader`)).status).toBe(503);
    const metrics = await until("it has reached all members", async () => {
      const text = await (await fetch(`${at}/metrics`)).text();
      const lacksMember = /^tsoracle_store_member_up\{.*\} 0$/m.test(text);
      return text.includes("tsoracle_store_member_up{") && !lacksMember ? text : undefined;
    });
    expect(metrics.match(/^tsoracle_store_member_up\{member="[\d.:]+"\} 1$/gm)).toHaveLength(3);
    expect(metrics).not.toMatch(/^tsoracle_flush_duration_seconds_/m);
    await waiting.stop();
  });

  test("doctor checks the state while a server serves; export and import refuse", async () => {
    await granted("invoices");
    const { code, stdout, stderr } = await onEtcd("doctor", "--json");
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expect(JSON.parse(stdout)).toMatchObject({
      kind: "state in etcd",
      serving: oracles.endpoints[await leader()],
      sequences: 1,
      faults: [],
    });
    expect((await onEtcd("seq", "list")).stdout).toBe("invoices\t0\t5\n");
    expect((await onEtcd("doctor")).stdout).toMatch(/^ok: every record can be read/m);
    expect(await onEtcd("export", exported)).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/the server at 127\.0\.0\.1:\d+ is serving.* send SIGTERM/),
    });
  });

  test("an exported state continues below another prefix, and in a directory", async () => {
    const next = (await granted("invoices")) + 5n;
    await stopAll();
    const saved = await onEtcd("export", exported);
    expect(saved).toMatchObject({ code: 0, stdout: expect.stringContaining("1 sequence") });
    const directory = join(processes.directory(), "single");
    const single = await processes.run([
      "import",
      exported,
      "--nothing-is-missing",
      "--data-dir",
      directory,
    ]);
    expect(single).toMatchObject({ code: 0 });

    const elsewhere = ["import", exported, "--nothing-is-missing", "--etcd-prefix", "/other/"];
    expect(await onEtcd(...elsewhere)).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("1 sequence and 0 leases were added or raised"),
    });
    expect((await onEtcd(...elsewhere)).stdout).toContain("nothing was changed");
    const listed = await onEtcd("doctor", "--etcd-prefix", "/other/");
    expect(listed).toMatchObject({ code: 0, stdout: expect.stringContaining("1 sequence") });

    await startAll();
    expect(await granted("invoices")).toBe(next);
    expect(await onEtcd("import", exported, "--nothing-is-missing")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("Nothing was changed"),
    });
  });

  test("servers are killed under claims: every number belongs to exactly one", async () => {
    const seed = Number(process.env["SEED"] ?? Date.now() % 1_000_000);
    const claimants = new Claimants({
      endpoints: () => oracles.endpoints,
      key: "orders",
      callers: 16,
      random: createPrng(seed),
    });
    let isOver = false;
    const running = claimants.run(() => isOver);
    for (const kill of [1, 2]) {
      await until("claims have numbers", () => claimants.claims > 50 * kill || undefined);
      const killed = await leader();
      oracles.signal(killed, "SIGKILL");
      await oracles.ended(killed);
      await leader();
      oracles.restart(killed);
    }
    isOver = true;
    await running;
    expect(claimants.findViolations(), `SEED=${seed}`).toEqual([]);
    expect(claimants.failures).toBeGreaterThan(0);
    expect(await onEtcd("doctor")).toMatchObject({ code: 0 });
  });
});
