/** `tsoracle cluster` as a stranger uses it: by what it prints. */
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, describe, expect, test } from "vitest";
import { planCluster } from "../../../src/cli/cluster/plan.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import {
  COMMAND,
  type Ended,
  Processes,
  type Running,
} from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

const run = (args: readonly string[]): Promise<Ended> => processes.run(args);

/** A cluster that has said how to talk to it. */
class Cluster {
  readonly running: Running;

  constructor(directory: string, args: readonly string[] = []) {
    this.running = processes.start(["cluster", "--data-dir", directory, ...args]);
  }

  /** The next line that fits, from `after` on: its groups. */
  async line(
    pattern: RegExp,
    after = 0,
  ): Promise<{ readonly groups: readonly string[]; readonly end: number }> {
    return this.running.until(`it printed ${pattern}`, () => {
      const found = pattern.exec(this.running.stdout.slice(after));
      return found === null
        ? undefined
        : { groups: found.slice(1), end: after + found.index + found[0].length };
    });
  }

  /** What it tells one to type, without the `npx tsoracle` in front. */
  async suggested(verb: string): Promise<readonly string[]> {
    const { groups } = await this.line(new RegExp(`^  npx tsoracle (${verb} .*)\n`, "m"));
    return groups[0]?.split(" ") ?? [];
  }

  get pids(): readonly number[] {
    return [...this.running.stdout.matchAll(/pid (\d+)/g)].map(([, pid]) => Number(pid));
  }
}

/**
 * A first start, on ports that another run of these tests does not take at the same moment, as it
 * might the usual ones.
 */
async function begin(directory: string): Promise<Cluster> {
  return new Cluster(directory, ["--ports", (await reservePorts(3)).join(",")]);
}

const LEADS = /^node (\d) leads \(pid (\d+)\)\n/m;

test("three nodes serve the printed commands, survive the loss of their leader, stop together, and resume at the next start", async () => {
  const directory = join(processes.directory(), "made", "for it");
  const first = await begin(directory);
  const ts = await first.suggested("ts");
  expect(await run(ts)).toMatchObject({ code: 0, stderr: "" });
  const next = ["seq", "next", "orders", ...ts.slice(1)];
  expect(await run(next)).toMatchObject({ code: 0, stdout: "0\n" });

  await first.line(LEADS);
  // on a busy machine there may have been several by now
  const [, leader, pid] = [...first.running.stdout.matchAll(new RegExp(LEADS, "gm"))].at(-1) ?? [];
  const end = first.running.stdout.length;
  process.kill(Number(pid), "SIGKILL");
  await first.line(new RegExp(`^node [^${leader}] leads`, "m"), end);
  expect(await run(next)).toMatchObject({ code: 0, stdout: "1\n" });
  expect(first.running.stdout).toContain(
    `\nnode ${leader} was killed by SIGKILL; restarting it in 5 s\n`,
  );
  await first.line(new RegExp(`^node ${leader} is back \\(pid \\d+\\)\n`, "m"));

  expect(await first.running.stop()).toMatchObject({ code: 0, stderr: "" });
  expect(first.pids.filter(isAlive)).toEqual([]);

  const second = new Cluster(directory, ["--election-timeout", "1500ms"]);
  expect(await second.suggested("ts"), "the same ports").toEqual(ts);
  expect(await run(next)).toMatchObject({ code: 0, stdout: "2\n" });
  await second.running.stop();
  const logs = [1, 2, 3].map((id) => readFileSync(join(directory, `${id}.log`), "utf8"));
  expect(logs.join("")).toContain('"electionTimeoutMs":1500');
});

test("the first start takes the usual ports if they are free, and others if one is not; the next start takes the same", async () => {
  const taken = createServer().listen(50_552, "127.0.0.1");
  await once(taken, "listening").catch(() => undefined); // or another program has it
  const directory = processes.directory();
  const first = await planCluster(directory, undefined);
  expect(first.clients).not.toContain(50_552);
  taken.close();
  expect(await planCluster(directory, undefined)).toEqual(first);
});

test("each node has a port for metrics, which the next start takes again if it is free", async () => {
  const directory = processes.directory();
  const clients = await reservePorts(3);
  const { metrics } = await planCluster(directory, clients);
  expect(new Set([...metrics, ...clients]).size).toBe(6);
  expect((await planCluster(directory, undefined)).metrics).toEqual(metrics);

  const taken = createServer().listen(metrics[1], "127.0.0.1");
  await once(taken, "listening");
  const others = await planCluster(directory, undefined);
  expect(others).toMatchObject({ clients });
  expect(others.metrics).not.toContain(metrics[1]);
  taken.close();

  const cluster = new Cluster(directory);
  const { groups } = await cluster.line(/^In a browser, .*: (http:\/\/127\.0\.0\.1:\d+\/)\n/m);
  const page = await fetch(groups[0] ?? "", { headers: { accept: "text/html" } });
  expect(await page.text()).toMatch(/^<!doctype html>/i);
  for (const port of others.metrics) {
    expect(cluster.running.stdout).toContain(`  metrics 127.0.0.1:${port}\n`);
    const answer = await fetch(`http://127.0.0.1:${port}/metrics`);
    expect(await answer.text()).toMatch(/^tsoracle_serving [01]$/m);
  }
  await cluster.running.stop();
});

test("a cluster that an earlier release has made keeps its ports, and gets some for metrics", async () => {
  const directory = processes.directory();
  const ports = await reservePorts(6);
  const clients = ports.slice(0, 3);
  const peers = ports.slice(3);
  writeFileSync(join(directory, "cluster.json"), `${JSON.stringify({ clients, peers })}\n`);
  const plan = await planCluster(directory, undefined);
  expect(plan).toEqual({ directory, clients, peers, metrics: expect.any(Array) });
  expect(plan.metrics).toHaveLength(3);
  expect(await planCluster(directory, undefined)).toEqual(plan);
});

describe("cluster.json has the only copy of the ports that the nodes use for each other", () => {
  test("a start with the same ports does not write it", async () => {
    const directory = processes.directory();
    const first = await planCluster(directory, await reservePorts(3));
    const file = join(directory, "cluster.json");
    utimesSync(file, 1, 1);
    expect(await planCluster(directory, undefined)).toEqual(first);
    expect(await planCluster(directory, first.clients)).toEqual(first);
    expect(statSync(file).mtimeMs).toBe(1_000);
  });

  // the system refuses to write a single byte to a file, as on a full disk
  const wrapper = ["bash", "-c", 'ulimit -f 0; exec "$@"', "bash"];
  const refused = {
    code: 1,
    stdout: "",
    stderr: expect.stringMatching(/^error: cannot write .*cluster\.json: EFBIG/),
  };

  test("a start that cannot write other ports leaves the old ones", async () => {
    const directory = processes.directory();
    const first = await planCluster(directory, await reservePorts(3));
    const file = join(directory, "cluster.json");
    const before = readFileSync(file, "utf8");
    const others = (await reservePorts(3)).join(",");
    expect(
      await processes.run(["cluster", "--data-dir", directory, "--ports", others], { wrapper }),
    ).toMatchObject(refused);
    expect(readFileSync(file, "utf8")).toBe(before);
    expect(await planCluster(directory, undefined)).toEqual(first);
  });

  test("a first start that cannot write it can be repeated", async () => {
    const directory = processes.directory();
    const clients = await reservePorts(3);
    const args = ["cluster", "--data-dir", directory, "--ports", clients.join(",")];
    expect(await processes.run(args, { wrapper })).toMatchObject(refused);
    expect(await planCluster(directory, clients)).toMatchObject({ clients });
  });
});

test("the nodes exit with the command, even if it is killed", async () => {
  const cluster = await begin(processes.directory());
  const [endpoints = ""] = (await cluster.suggested("ts")).slice(-1);
  const ports = endpoints.split(",").map((endpoint) => Number(endpoint.split(":")[1]));
  for (const port of ports) expect(await isServed(port)).toBe(true);
  await cluster.running.kill();
  for (const port of ports) while (await isServed(port)) await delay(20);
});

test("all nodes stop if one cannot be restarted because its log is not writable", async () => {
  const directory = processes.directory();
  const cluster = await begin(directory);
  await cluster.line(LEADS);
  rmSync(join(directory, "2.log"));
  mkdirSync(join(directory, "2.log"));
  process.kill(cluster.pids[1] ?? 0, "SIGKILL");
  expect(await cluster.running.ended).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^error: EISDIR.*2\.log'\n$/),
  });
  expect(cluster.pids.filter(isAlive)).toEqual([]);
});

test("a node that has lost its disk is reported and not restarted, and two such nodes stop the cluster", async () => {
  const directory = processes.directory();
  const first = await begin(directory);
  await first.line(LEADS);
  await first.running.stop();

  rmSync(join(directory, "2"), { recursive: true });
  const second = new Cluster(directory);
  await second.line(
    /^node 2 has failed and will not be restarted: TSO_INVALID_OPTION: node 2 is bound to another disk/m,
  );
  expect(await run(await second.suggested("ts"))).toMatchObject({ code: 0 });
  await second.running.stop();

  rmSync(join(directory, "1"), { recursive: true });
  expect(await new Cluster(directory).running.ended).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      /^error: two of three nodes have failed, so the cluster has no quorum: node \d: TSO_.*; node \d: TSO_.*\n$/,
    ),
  });
});

describe("only the first run may found a cluster", () => {
  const hasPermit = (directory: string) => existsSync(join(directory, "1", "NEW-CLUSTER"));

  test("a used cluster that has lost its nodes' directories needs `tsoracle init`", async () => {
    const directory = processes.directory();
    const first = await begin(directory);
    await first.line(LEADS);
    await first.running.stop();

    rmSync(join(directory, "1"), { recursive: true });
    await planCluster(directory, undefined);
    expect(hasPermit(directory), "next to nodes with data").toBe(false);

    for (const id of ["2", "3"]) rmSync(join(directory, id), { recursive: true });
    const init = ["init", "--cluster", "--data-dir", join(directory, "1")];
    const refused = new Cluster(directory);
    await expect(refused.line(/^three nodes/)).rejects.toThrow(`tsoracle ${init.join(" ")}`);
    expect(await refused.running.ended).toMatchObject({ code: 2 });

    expect(await run(init)).toMatchObject({ code: 0 });
    const second = new Cluster(directory);
    await second.line(LEADS);
    await second.running.stop();
  });

  test("a first run that was interrupted before its permit was complete can be repeated", async () => {
    const directory = processes.directory();
    mkdirSync(join(directory, "1"));
    await planCluster(directory, await reservePorts(3));
    expect(hasPermit(directory)).toBe(true);
  });

  test("a directory that has lost everything but the data of node 1 is not new", async () => {
    const directory = processes.directory();
    mkdirSync(join(directory, "1", "log"), { recursive: true });
    await expect(planCluster(directory, await reservePorts(3))).rejects.toThrow("no cluster.json");
    expect(hasPermit(directory)).toBe(false);
  });
});

describe("a start is refused with the reason, and changes nothing", () => {
  test("if a port is in use by this cluster or by another program", async () => {
    const ports = (await reservePorts(3)).join(",");
    const directory = processes.directory();
    const first = new Cluster(directory, ["--ports", ports]);
    expect((await first.suggested("ts")).at(-1)).toBe(ports.replaceAll(/\d+/g, "127.0.0.1:$&"));
    const refused = {
      code: 2,
      stdout: "",
      stderr: expect.stringMatching(
        /^error: .*EADDRINUSE.* 127\.0\.0\.1:\d+: is this cluster already running\?\n$/,
      ),
    };
    expect(await run(["cluster", "--data-dir", directory])).toMatchObject(refused);
    expect(
      await run(["cluster", "--data-dir", processes.directory(), "--ports", ports]),
    ).toMatchObject(refused);
    await first.running.stop();
  });

  const UNPRIVILEGED_ID = 65_534;
  const user = process.getuid?.() === 0 ? { uid: UNPRIVILEGED_ID } : {};
  const mayRun = spawnSync(process.execPath, [COMMAND, "--version"], user).status === 0;
  const PRIVILEGED = "/proc/sys/net/ipv4/ip_unprivileged_port_start";
  const isRefused = mayRun && existsSync(PRIVILEGED) && Number(readFileSync(PRIVILEGED)) > 82;

  test.skipIf(!isRefused)(
    "if the ports are privileged, without blaming another cluster",
    async () => {
      const parent = processes.directory();
      chmodSync(parent, 0o755); // the other user must see that the directory is new
      const directory = join(parent, "new");
      expect(
        await processes.run(["cluster", "--data-dir", directory, "--ports", "80,81,82"], user),
      ).toMatchObject({
        code: 2,
        stdout: "",
        stderr: expect.stringMatching(
          /^error: listen EACCES: permission denied 127\.0\.0\.1:8\d\n$/,
        ),
      });
      expect(existsSync(directory)).toBe(false);
    },
  );

  test("if the directory has unrelated files", async () => {
    const directory = processes.directory();
    mkdirSync(join(directory, "photos"));
    const refused = (why: string) => ({
      code: 1,
      stdout: "",
      stderr: `error: TSO_WRONG_FORMAT: ${directory} is not a \`tsoracle cluster\` directory: ${why}. Check --data-dir; a cluster in a new directory starts every sequence at 0\n`,
    });
    expect(await run(["cluster", "--data-dir", directory])).toMatchObject(
      refused("it contains photos but no cluster.json"),
    );
    writeFileSync(join(directory, "cluster.json"), '{ "clients": [1, 2], "peers": [3, 4, 5] }');
    expect(await run(["cluster", "--data-dir", directory])).toMatchObject(
      refused("cluster.json does not list three valid ports for each purpose"),
    );
  });
});

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

async function isServed(port: number): Promise<boolean> {
  const socket = connect(port, "127.0.0.1");
  const isThere = await once(socket, "connect").then(
    () => true,
    () => false,
  );
  socket.destroy();
  return isThere;
}
