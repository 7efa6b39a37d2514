/** SIGHUP: a terminal that is closed, or a request to read the certificates again. */

import { execFile, execFileSync } from "node:child_process";
import { copyFileSync, existsSync, readFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { afterAll, describe, expect, test, vi } from "vitest";
import { reservePorts } from "../../../support/processes/ports.ts";
import {
  COMMAND,
  logLines,
  Processes,
  type Running,
} from "../../../support/processes/server-process.ts";
import { locatePem } from "../../../support/tls-fixtures.ts";

const processes = new Processes();
afterAll(() => processes.end());

/** Copies of a certificate, its key and its authority, for the options that begin like this. */
function certificate(prefix: string, name: string) {
  const folder = processes.directory();
  const [cert, key, ca] = ["cert", "key", "ca"].map((file) => join(folder, file)) as [
    string,
    string,
    string,
  ];
  const use = (other: string): void => {
    copyFileSync(locatePem(`${other}.pem`), cert);
    copyFileSync(locatePem(`${other}.key`), key);
  };
  use(name);
  return { cert, key, ca, use, args: [`${prefix}-cert`, cert, `${prefix}-key`, key] };
}

/** The lines that say what came of SIGHUP, once there are `count`. */
const reloads = (server: Running, count: number) =>
  server.until(`it answered SIGHUP ${count} times`, () => {
    const lines = logLines(server.stderr).filter(({ event }) => event === "reload");
    return lines.length < count ? undefined : lines;
  });

describe("without a terminal", () => {
  test("a server reloads its certificates, logs the result, and keeps serving", async () => {
    const tls = certificate("--tls", "server");
    const server = await processes.serve(processes.directory(), tls.args);
    server.signal("SIGHUP");
    const [first] = await reloads(server, 1);
    expect(first).toMatchObject({ level: "info", renewed: [], unchanged: [tls.cert] });
    tls.use("nodes/renewed");
    server.signal("SIGHUP");
    const [, second] = await reloads(server, 2);
    expect(second).toMatchObject({ level: "info", renewed: [tls.cert], unchanged: [] });
    copyFileSync(locatePem("server.pem"), tls.cert);
    for (const count of [3, 4]) {
      server.signal("SIGHUP");
      const refused = [{ path: tls.cert, details: expect.stringContaining("key") }];
      expect((await reloads(server, count)).at(-1)).toMatchObject({ level: "warn", refused });
    }
    expect(await server.stop()).toMatchObject({ code: 0 });
  });

  test("a node also reloads its peer certificates", async () => {
    const [client = 0, peer = 0] = await reservePorts(2);
    const tls = certificate("--tls", "server");
    const peerTls = certificate("--peer-tls", "nodes/node");
    copyFileSync(locatePem("nodes/authority.pem"), peerTls.ca);
    const node = processes.start([
      ...["serve", "paxos", "--init", "--node-id", "1", "--data-dir", processes.directory()],
      ...["--peers", `1=127.0.0.1:${peer}`, "--tso-peers", `1=127.0.0.1:${client}`],
      ...[...tls.args, ...peerTls.args, "--peer-tls-ca", peerTls.ca],
    ]);
    await node.serving();
    tls.use("nodes/renewed");
    node.signal("SIGHUP");
    const [line] = await reloads(node, 1);
    expect(line).toMatchObject({ renewed: [tls.cert], unchanged: [peerTls.cert] });
    expect(await node.stop()).toMatchObject({ code: 0 });
  });

  test("a server without certificates says so", async () => {
    const server = await processes.serve(processes.directory());
    server.signal("SIGHUP");
    expect((await reloads(server, 1)).at(0)?.["msg"]).toContain("no certificates to reload");
    expect(await server.stop()).toMatchObject({ code: 0 });
  });

  test("a server survives it before it has read its options", async () => {
    const config = join(processes.directory(), "tsoracle.json");
    execFileSync("mkfifo", [config]);
    const args = ["--listen", "127.0.0.1:0", "--state-dir", processes.directory(), "--init"];
    const server = processes.start(["serve", "file", "--config", config, ...args]);
    const pipe = await open(config, "w"); // This waits until the server reads the file.
    server.signal("SIGHUP");
    await pipe.writeFile("{}").finally(() => pipe.close());
    await server.serving();
    expect(await server.stop()).toMatchObject({ code: 0 });
  });

  test.runIf(process.platform === "linux")(
    "the reload command of the systemd unit is safe from the first instant",
    async () => {
      const unit = new URL("../../../../deploy/systemd/tsoracle.service", import.meta.url);
      const [, script = ""] = /^ExecReload=.* -c '(.*)'$/m.exec(readFileSync(unit, "utf8")) ?? [];
      const server = processes.start([
        "--listen",
        "127.0.0.1:0",
        "--init",
        "--state-dir",
        processes.directory(),
      ]);
      const env = { ...process.env, MAINPID: String(server.pid) };
      const reload = () => promisify(execFile)("sh", ["-c", script], { env });
      await reload();
      await server.serving();
      await reload();
      await reloads(server, 1);
      expect(await server.stop()).toMatchObject({ code: 0 });
    },
  );

  test("the nodes of `tsoracle cluster` continue", async () => {
    const ports = (await reservePorts(3)).join(",");
    const directory = processes.directory();
    const cluster = processes.start(["cluster", "--data-dir", directory, "--ports", ports]);
    await cluster.until("a node led", () => / leads /.exec(cluster.stdout) ?? undefined);
    cluster.signal("SIGHUP");
    await cluster.until("it answered", () => /^SIGHUP: /m.exec(cluster.stdout) ?? undefined);
    const ended = await cluster.stop();
    expect(ended).toMatchObject({ code: 0, stderr: "" });
    expect(ended.stdout).not.toMatch(/node \d was/);
  });
});

/**
 * A command with a terminal of its own, and its log in a file. The shell between them stays when
 * the terminal is closed, and writes down how the command has ended.
 */
class InTerminal {
  readonly #folder = processes.directory();
  readonly #terminal: Running;
  readonly log = join(this.#folder, "log");

  constructor(args: readonly string[]) {
    const command = [process.execPath, COMMAND, ...args].map((each) => `'${each}'`).join(" ");
    this.#terminal = processes.start([], {
      cwd: this.#folder,
      wrapper: ["sh", "-c", 'exec script -qefc "$INNER" /dev/null', "sh"],
      env: {
        SHELL: "/bin/sh",
        // the system tells only the shell, which tells its job, as an interactive one does
        INNER: `${command} 2>>log & pid=$!; echo $pid >pid; trap 'kill -HUP $pid' HUP
          while kill -0 $pid; do wait $pid; code=$?; done 2>/dev/null; echo $code >code`,
      },
    });
  }

  output(pattern: RegExp): Promise<RegExpExecArray> {
    return this.#terminal.until(
      `it printed ${pattern}`,
      () => pattern.exec(this.#terminal.stdout) ?? undefined,
    );
  }

  get pid(): number {
    return Number(readFileSync(join(this.#folder, "pid"), "utf8"));
  }

  /** As when a window is closed, or a connection breaks. */
  close(): void {
    this.#terminal.signal("SIGKILL");
  }

  async code(): Promise<number> {
    const path = join(this.#folder, "code");
    await vi.waitUntil(() => existsSync(path) && readFileSync(path, "utf8") !== "", {
      timeout: 30_000,
    });
    return Number(readFileSync(path, "utf8"));
  }
}

describe("with a terminal", () => {
  const serve = () => ["--listen", "127.0.0.1:0", "--state-dir", processes.directory(), "--init"];

  test("a server closes as on SIGTERM when its terminal is closed", async () => {
    const server = new InTerminal(serve());
    await server.output(/^serving on /m);
    server.close();
    expect(await server.code()).toBe(0);
    expect(logLines(readFileSync(server.log, "utf8"))).toContainEqual(
      expect.objectContaining({ event: "shutdown", signal: "SIGHUP" }),
    );
  });

  test.each([
    ["SIGHUP", "SIGTERM"],
    ["SIGTERM", "SIGHUP"],
    ["SIGHUP", "SIGHUP"],
  ] as const)(
    "%s and %s together, as shells and systemd send them, count as one request",
    async (...signals) => {
      const server = new InTerminal(serve());
      await server.output(/^serving on /m);
      for (const signal of signals) process.kill(server.pid, signal);
      expect(await server.code()).toBe(0);
    },
  );

  test("a SIGHUP in the last moments of the process does not change its exit code", async () => {
    const server = new InTerminal(serve());
    await server.output(/^serving on /m);
    const { pid } = server;
    const endsAt = performance.now() + 60_000;
    await expect(async () => {
      while (performance.now() < endsAt) {
        process.kill(pid, "SIGHUP");
        await delay(1);
      }
    }).rejects.toMatchObject({ code: "ESRCH" });
    expect(await server.code()).toBe(0);
  });

  test("`tsoracle cluster` stops all nodes", async () => {
    const directory = processes.directory();
    const ports = (await reservePorts(3)).join(",");
    const cluster = new InTerminal(["cluster", "--data-dir", directory, "--ports", ports]);
    await cluster.output(/ leads /);
    cluster.close();
    expect(await cluster.code()).toBe(0);
    for (const node of [1, 2, 3]) {
      expect(readFileSync(join(directory, `${node}.log`), "utf8")).toContain('"event":"shutdown"');
    }
  });
});
