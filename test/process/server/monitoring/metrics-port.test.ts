/** Metrics and health of the real command, when they are needed most. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterAll, describe, expect, test } from "vitest";
import { NODES, OracleCluster } from "../../../support/processes/oracle-cluster.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import {
  Processes,
  type Running,
  type StartOptions,
} from "../../../support/processes/server-process.ts";

const processes = new Processes();
const sockets: Socket[] = [];
afterAll(async () => {
  for (const socket of sockets) socket.destroy();
  await processes.end();
});

const ON = { TSORACLE_NO_METRICS: "false" };
const FIRST_START = ["--init", "--listen", "127.0.0.1:0"] as const;
const ANY = ["--metrics-listen", "127.0.0.1:0"] as const;

/** A command that serves metrics, and the address of its port for them. */
async function start(
  args: readonly string[],
  options: StartOptions = {},
): Promise<{ readonly running: Running; readonly address: string }> {
  const running = processes.start(args, { ...options, env: { ...ON, ...options.env } });
  return { running, address: await metricsOf(running) };
}

function metricsOf(running: Running): Promise<string> {
  return running.until(
    "it said where its metrics are",
    () => /"metrics on http:\/\/(\S+)\/"/.exec(running.stderr)?.[1],
  );
}

const serveFile = (
  args: readonly string[] = [],
  options?: StartOptions,
): ReturnType<typeof start> =>
  start([...FIRST_START, "--state-dir", processes.directory(), ...ANY, ...args], options);

/** Status and text. */
async function ask(address: string, path: string, accept = "*/*"): Promise<string> {
  const answer = await fetch(`http://${address}${path}`, { headers: { accept } });
  return `${answer.status} ${await answer.text()}`;
}

/** Asks all routes that must answer whatever has happened to the node. */
async function expectAnswers(address: string): Promise<void> {
  expect(await ask(address, "/livez")).toBe("200 this node is running\n");
  expect(await ask(address, "/health")).toBe("200 OK\n");
  await expect
    .poll(() => ask(address, "/metrics")) // empty until the node has opened its data
    .toMatch(/^200 .*^process_resident_memory_bytes \d+$/ms);
  expect(await ask(address, "/status.json")).toMatch(/^200 \{/);
}

describe("a single node", () => {
  test("answers every path, and says that it is ready", async () => {
    const { running, address } = await serveFile();
    await running.serving();
    await expectAnswers(address);
    expect(await ask(address, "/readyz")).toBe("200 this node is serving\n");
    expect(await ask(address, "/readyz?leader")).toBe("200 this node is serving\n");
    expect(await ask(address, "/anything")).toMatch(/^tsoracle_serving 1$/m);
    expect(await ask(address, "/")).toMatch(/^tsoracle_serving 1$/m);
    expect(await ask(address, "/", "text/html,*/*")).toMatch(/^200 <!doctype html>/i);
    expect(await running.stop()).toMatchObject({ code: 0 });
  });

  test("answers while its disk hangs, also when it was told to stop", async () => {
    const directory = processes.directory();
    // All threads that Node has for files wait for this pipe to get a writer.
    execFileSync("mkfifo", [join(directory, "pipe")]);
    const program = join(directory, "hang.mjs");
    writeFileSync(
      program,
      `import { open } from "node:fs";
      const pipe = ${JSON.stringify(join(directory, "pipe"))};
      process.on("SIGUSR2", () => { for (let i = 0; i < 8; i++) open(pipe, "r", () => undefined); });`,
    );
    const env = { NODE_OPTIONS: `--import=${pathToFileURL(program)}` };
    const { running, address } = await serveFile(["--shutdown-grace", "1s"], { env });
    const endpoint = await running.serving();
    running.signal("SIGUSR2");
    const caller = processes.start(["seq", "next", "a", "--endpoints", endpoint]);
    await expectAnswers(address);
    await expect
      .poll(() => ask(address, "/readyz"))
      .toMatch(/^503 a write has been in progress for 1\d s/);
    await expectAnswers(address);
    running.signal("SIGTERM");
    await running.logged("shutdown");
    expect(await ask(address, "/livez")).toMatch(/^200 /);
    expect(await ask(address, "/healthz")).toBe(await ask(address, "/livez"));
    for (const path of ["/readyz", "/readyz/", "/ready"]) {
      expect(await ask(address, path)).toBe("503 this node is shutting down\n");
    }
    await caller.kill();
    await running.kill();
  });

  test("answers while 1,500 connections do not read, and they do not delay its shutdown", async () => {
    const { running, address } = await serveFile();
    await running.serving();
    const [host, port] = address.split(":");
    const slow = Array.from({ length: 1_500 }, () => connect({ host, port: Number(port) }));
    sockets.push(...slow);
    for (const socket of slow) {
      socket.on("error", () => undefined);
      socket.write("GET /metrics HTTP/1.1\r\nhost: localhost\r\n\r\n");
    }
    await Promise.all(slow.map((socket) => once(socket, "connect")));
    await expectAnswers(address);
    expect(await running.stop()).toMatchObject({ code: 0 });
  });
});

test("a node of a cluster answers while it waits for the others, and says why it is not ready", async () => {
  const peers = (await reservePorts(3)).map((port, index) => `${index + 1}=127.0.0.1:${port}`);
  const clients = (await reservePorts(3)).map((port, index) => `${index + 1}=127.0.0.1:${port}`);
  const { running, address } = await start([
    ...["serve", "paxos", "--node-id", "1", "--data-dir", join(processes.directory(), "1")],
    ...["--peers", peers.join(","), "--tso-peers", clients.join(","), "--init", ...ANY],
  ]);
  await expectAnswers(address);
  await expect
    .poll(() => ask(address, "/readyz"))
    .toMatch(
      /^503 no leader is known; the cluster has not formed yet; .*this node cannot reach node 2/,
    );
  expect(await running.stop()).toMatchObject({ code: 0 });
});

test("a cluster has one node that is ready for callers of the leader, and none without a quorum", async () => {
  const cluster = await OracleCluster.start({ args: ANY, env: () => ON });
  try {
    const ports = await Promise.all(NODES.map((node) => metricsOf(cluster.process(node))));
    const statuses = (path: string): Promise<readonly string[]> =>
      Promise.all(ports.map(async (port) => (await ask(port, path)).slice(0, 3)));
    await expect.poll(() => statuses("/readyz")).toEqual(["200", "200", "200"]);
    expect((await statuses("/readyz?leader")).toSorted()).toEqual(["200", "503", "503"]);
    for (const node of [2, 3] as const) cluster.signal(node, "SIGKILL");
    const [port = ""] = ports;
    await expect
      .poll(() => ask(port, "/readyz"))
      .toMatch(/^503 .*; this node cannot reach node 2.*; this node cannot reach node 3/);
    await expectAnswers(port);
  } finally {
    await cluster.end();
  }
});

describe("an address that is taken", () => {
  /** Held by this test, or by another program on this machine. */
  async function taken(port: number): Promise<string> {
    const server = createServer().listen(port, "127.0.0.1");
    await once(server, "listening").catch(() => undefined);
    const address = server.address();
    return `127.0.0.1:${typeof address === "object" && address !== null ? address.port : port}`;
  }

  test("only causes a warning and disables metrics if it is the default, even when given explicitly", async () => {
    await taken(9551);
    const config = join(processes.directory(), "tsoracle.json");
    writeFileSync(config, JSON.stringify({ "metrics-listen": "127.0.0.1:9551" }));
    const given = [[], ["--metrics-listen", "127.0.0.1:9551"], ["--config", config]];
    for (const more of given) {
      const args = [...FIRST_START, "--state-dir", processes.directory(), ...more];
      const running = processes.start(args, { env: ON });
      await running.serving();
      const { stderr } = await running.stop();
      expect(stderr).toMatch(/"level":"warn".*127\.0\.0\.1:9551.*--metrics-listen.*--no-metrics/);
    }
  });

  test("otherwise fails the command, however it was set, and no data directory is created", async () => {
    const address = await taken(0);
    const directory = join(processes.directory(), "new");
    const config = join(processes.directory(), "tsoracle.json");
    writeFileSync(config, JSON.stringify({ "metrics-listen": address }));
    const args = [...FIRST_START, "--state-dir", directory];
    const given: readonly (readonly [readonly string[], Record<string, string>])[] = [
      [["--metrics-listen", address], {}],
      [[], { TSORACLE_METRICS_LISTEN: address }],
      [["--config", config], {}],
    ];
    for (const [more, env] of given) {
      expect(await processes.run([...args, ...more], { env: { ...ON, ...env } })).toMatchObject({
        code: 1,
        stderr: expect.stringMatching(
          /^error: --metrics-listen: .*cannot listen on 127\.0\.0\.1:\d+: listen EADDRINUSE/m,
        ),
      });
    }
    expect(existsSync(directory)).toBe(false);
  });

  test("does not matter without metrics", async () => {
    const address = await taken(0);
    const off = [...FIRST_START, "--metrics-listen", address, "--state-dir"];
    const running = processes.start([...off, processes.directory(), "--no-metrics"], { env: ON });
    await running.serving();
    await running.stop();
    const other = processes.start([...off, processes.directory()], {
      env: { TSORACLE_NO_METRICS: "1" },
    });
    await other.serving();
    expect((await other.stop()).stderr).not.toContain("metrics");
  });
});
