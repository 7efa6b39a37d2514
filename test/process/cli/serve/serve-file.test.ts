/** A server as its operators meet it: how it ends, what it logs, who it lets in. */
import { spawn, spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, symlinkSync } from "node:fs";
import { constants } from "node:os";
import { join } from "node:path";
import { connect as connectTls } from "node:tls";
import { fileURLToPath } from "node:url";
import { afterAll, describe, expect, test } from "vitest";
import { reservePort } from "../../../support/processes/ports.ts";
import {
  COMMAND,
  type Ended,
  logLines,
  Processes,
  type Server,
  type StartOptions,
} from "../../../support/processes/server-process.ts";
import { Stubs } from "../../../support/processes/stubs.ts";
import { nightlyOnly } from "../../../support/seeds.ts";
import { locatePem } from "../../../support/tls-fixtures.ts";

const processes = new Processes();
afterAll(() => processes.end());

const run = (args: readonly string[], options?: StartOptions): Promise<Ended> =>
  processes.run(args, options);
const ask = (server: Server, ...args: readonly string[]): Promise<Ended> =>
  run([...args, "--endpoints", server.address]);
const start = (args: readonly string[] = [], options?: StartOptions): Promise<Server> =>
  processes.serve(processes.directory(), args, options);

/** Nothing is written but for requests. */
const LASTING = ["--window-ahead", "1h", "--failover-advance", "1h"] as const;
/** A caller does not retry a call for numbers that it may have got. */
const ONCE = ["--sessions-max", "0"] as const;

describe.concurrent("how a server ends", () => {
  /** A server with a request in flight, which has been written and is not answered. */
  async function busy(args: readonly string[] = []) {
    const server = await start([...LASTING, ...ONCE, "--shutdown-grace", "1h", ...args], {
      stalls: true,
    });
    await server.stall("journal/after-write");
    const asked = processes.start([
      "seq",
      "next",
      "a",
      "--timeout",
      "1h",
      "--endpoints",
      server.address,
    ]);
    await server.stalled("journal/after-write");
    return { server, asked };
  }

  test.each(["SIGTERM", "SIGINT"] as const)(
    "%s: takes no more calls, ends those in flight, and exits with 0",
    async (signal) => {
      const { server, asked } = await busy();
      server.signal(signal);
      expect(await server.logged("shutdown")).toMatchObject({
        signal,
        level: "info",
      });
      expect(await ask(server, "ts", "--timeout", "500ms")).toMatchObject({ code: 3, stdout: "" });
      await server.release("journal/after-write");
      expect(await asked.ended).toMatchObject({ code: 0, stdout: "0\n", stderr: "" });
      expect(await server.ended).toMatchObject({
        code: 0,
        stdout: `serving on ${server.address}\n`,
      });
    },
  );

  test.each([
    ["SIGTERM", "SIGTERM", 143],
    ...nightlyOnly(["SIGINT", "SIGINT", 130]),
    ["SIGTERM", "SIGINT", 130],
  ] as const)("%s, then %s: ends immediately", async (first, second, code) => {
    const { server, asked } = await busy();
    server.signal(first);
    await server.logged("shutdown");
    server.signal(second);
    const ended = await server.ended;
    expect(
      ended.code ?? 128 + constants.signals[ended.signal ?? "SIGKILL"],
      "as a shell sees it",
    ).toBe(code);
    expect(await asked.ended).toMatchObject({ code: 4 });
  });

  test("calls that outlast the grace are ended, and a disk that hangs is left: exit code 1", async () => {
    const { server, asked } = await busy(["--shutdown-grace", "1ms"]);
    server.signal("SIGTERM");
    expect(await asked.ended).toMatchObject({ code: 4 });
    expect(await server.ended).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('"event":"close-timeout"'),
    });
  });

  test("a successor that never takes over is not waited for: exit code 0", async () => {
    const server = processes.start([], {
      script: fileURLToPath(
        new URL("../../../support/processes/programs/endless-hand-over.ts", import.meta.url),
      ),
    });
    await server.serving();
    server.signal("SIGTERM");
    expect(await server.ended).toMatchObject({ code: 0 });
  });

  test("a timer or a socket that remains does not keep it running", async () => {
    const NODE_OPTIONS = "--import=data:text/javascript,setInterval(Date.now,1000)";
    const server = await start([], { env: { NODE_OPTIONS } });
    expect(await server.stop()).toMatchObject({ code: 0 });
  });

  test("idle clients do not delay the exit", async () => {
    const server = await start(["--shutdown-grace", "1h"]);
    const idle = new Stubs(server.address);
    expect((await idle.ask(idle.tso, idle.tso.getTs, { count: 1 })).ok).toBe(true);
    expect(await server.stop()).toMatchObject({ code: 0 });
    idle.close();
  });

  test("a signal before it serves ends it as well", async () => {
    const starting = processes.start([
      "--listen",
      "127.0.0.1:0",
      "--init",
      "--state-dir",
      processes.directory(),
      "--shutdown-grace",
      "1h",
    ]);
    await starting.logged("leadership");
    starting.signal("SIGTERM");
    expect(await starting.ended).toMatchObject({ code: 0 });
  });

  test("after it ended the directory is free immediately, and the address too", async () => {
    const directory = processes.directory();
    const first = await processes.serve(directory, [
      "--listen",
      `127.0.0.1:${await reservePort()}`,
    ]);
    await first.stop();
    const again = processes.start(["--listen", first.address, "--state-dir", directory]);
    expect(await again.serving()).toBe(first.address);
    await again.stop();
  });

  test("it keeps running when its stdout is closed", async () => {
    const server = spawn(
      process.execPath,
      [COMMAND, "--listen", "127.0.0.1:0", "--state-dir", processes.directory(), "--init"],
      {
        stdio: ["ignore", "pipe", "pipe"],
      },
    );
    server.stdout.destroy();
    let asked = false;
    let stderr = "";
    server.stderr.setEncoding("utf8").on("data", (text: string) => {
      stderr += text;
      const serving = logLines(stderr).some(({ event }) => event === "serving");
      if (serving && !asked) asked = server.kill("SIGTERM"); // a second one would end it immediately
    });
    const code = await new Promise((resolve) => server.once("close", resolve));
    expect({ code, stderr }).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining("EPIPE"),
    });
  });

  test("it keeps running when its log pipe is closed", async () => {
    const server = spawn(
      process.execPath,
      [
        COMMAND,
        "--listen",
        "127.0.0.1:0",
        "--init",
        "--state-dir",
        processes.directory(),
        "--heartbeat-interval",
        "5ms",
      ],
      {
        stdio: ["ignore", "pipe", "pipe"],
      },
    );
    server.stderr.destroy();
    const address = await new Promise<string>((resolve, reject) => {
      server.once("close", reject);
      server.stdout
        .setEncoding("utf8")
        .once("data", (line: string) => resolve(line.slice("serving on ".length).trim()));
    });
    for (let i = 0; i < 3; i++) {
      expect(await run(["ts", "--endpoints", address])).toMatchObject({ code: 0 });
    }
    const code = new Promise((resolve) => server.once("close", resolve));
    server.kill("SIGTERM");
    expect(await code).toBe(0);
  });
});

describe.concurrent("one directory, one server", () => {
  test("a second one is refused with TSO_LOCKED and 1, by any path; the first continues unharmed", async () => {
    const directory = processes.directory();
    const first = await processes.serve(directory);
    const alias = join(processes.directory(), "alias");
    symlinkSync(directory, alias);
    for (const path of [directory, alias]) {
      expect(await run(["--listen", "127.0.0.1:0", "--state-dir", path])).toEqual({
        code: 1,
        signal: undefined,
        stdout: "",
        // A server resolves the links in its path.
        stderr: expect.stringMatching(`^error: TSO_LOCKED: ${directory} .*\n$`),
      });
    }
    expect(await ask(first, "seq", "next", "a", "-n", "2")).toMatchObject({
      code: 0,
      stdout: "0\n1\n",
    });
    expect(await first.stop()).toMatchObject({ code: 0 });
  });

  test("the lock ends with the process, however it ends", async () => {
    const directory = processes.directory();
    const first = await processes.serve(directory);
    await first.kill();
    const second = await processes.serve(directory);
    expect(await ask(second, "status", "--json")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('"epoch":"2"'),
    });
    await second.stop();
  });

  const mayUnshare = spawnSync("unshare", ["--net", "true"]).status === 0;
  const because = mayUnshare ? "" : " (skipped: no network namespace may be made)";
  test.skipIf(!mayUnshare)(
    `a second one in another network namespace, as in another container, is refused as well${because}`,
    async () => {
      const directory = processes.directory();
      const first = await processes.serve(directory);
      expect(await ask(first, "seq", "next", "a")).toMatchObject({ code: 0 });
      const second = processes.start(["--listen", "0.0.0.0:0", "--state-dir", directory], {
        wrapper: ["unshare", "--net"],
        env: { TSORACLE_ALLOW_UNAUTHENTICATED_CALLS: "true" },
      });
      expect(await Promise.race([second.ended, second.serving()])).toMatchObject({
        code: 1,
        stderr: expect.stringContaining("TSO_LOCKED"),
      });
    },
  );

  test("an address that is taken ends it with 1, and the first start can be repeated", async () => {
    const first = await start();
    const directory = join(processes.directory(), "new");
    const reason = `listen EADDRINUSE: address already in use ${first.address}`;
    const args = ["--init", "--listen", "127.0.0.1:0", "--state-dir", directory];
    for (const flag of ["--listen", "--http-listen"]) {
      const { code, stdout, stderr } = await run([...args, flag, first.address, "--log", "error"]);
      expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
      expect(stderr).toContain(
        `error: TSO_INVALID_OPTION: cannot listen on ${first.address}: ${reason}\n`,
      );
    }
    await processes.start(args).serving();
    await first.stop();
  });
});

describe.concurrent("the log", () => {
  test("is JSON lines on stderr, with level, time and message", async () => {
    const server = await start();
    const { stderr } = await server.stop();
    const lines = stderr.trimEnd().split("\n");
    expect(logLines(stderr)).toHaveLength(lines.length);
    expect(logLines(stderr).map(({ event }) => event)).toEqual([
      "data-created",
      "leadership",
      "serving",
      "shutdown",
    ]);
    for (const line of logLines(stderr)) {
      expect(line).toMatchObject({
        level: "info",
        time: expect.stringMatching(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/),
        msg: expect.any(String),
      });
    }
    expect(logLines(stderr)[2]).toMatchObject({
      epoch: "1",
      floorMs: expect.any(Number),
      highWaterMs: expect.any(Number),
    });
  });

  test.each([
    ...nightlyOnly({ level: "debug", atStart: true, atFailure: true }),
    { level: "info", atStart: true, atFailure: true },
    ...nightlyOnly({ level: "warn", atStart: false, atFailure: true }),
    { level: "error", atStart: false, atFailure: true },
    { level: "silent", atStart: false, atFailure: false },
  ])("$level", async ({ level, atStart, atFailure }) => {
    const directory = processes.directory();
    const server = await processes.serve(directory, ["--log", level]);
    const { stderr } = await server.stop();
    expect(stderr !== "").toBe(atStart);
    const old = processes.directory();
    await run(["init", "--state-dir", old, "--seed-physical-ms", String(Date.UTC(2000, 0, 1))]);
    const failure = await run(["--listen", "127.0.0.1:0", "--state-dir", old, "--log", level]);
    expect(logLines(failure.stderr).some((line) => line["level"] === "error")).toBe(atFailure);
    expect(failure.stderr, "why it ended is said in any case").toMatch(
      /^error: TSO_LIMIT_REACHED: the clock reads /m,
    );
  });

  test("a heartbeat reports the status in one line", async () => {
    const server = await start(["--heartbeat-interval", "20ms"]);
    expect(await ask(server, "seq", "next", "a", "-n", "5")).toMatchObject({ code: 0 });
    expect(await ask(server, "ts", "-n", "7")).toMatchObject({ code: 0 });
    const beat = await server.until("a heartbeat told of it", () => {
      return logLines(server.stderr).find(
        ({ event, timestampsIssued }) => event === "heartbeat" && timestampsIssued === 7,
      );
    });
    expect(beat).toEqual({
      level: "info",
      time: expect.any(String),
      event: "heartbeat",
      msg: "heartbeat",
      uptimeSeconds: expect.any(Number),
      serving: true,
      epoch: "1",
      requests: 4, // two for the caller's session
      timestampsIssued: 7,
      sequenceValuesIssued: 5,
      notLeader: 0,
      transitions: 1,
      fenceRetries: 0,
      extensions: expect.any(Number),
      waitedForExtension: 0,
      extensionsIgnored: 0,
      sessionsEvicted: 0,
      lastTransitionAgeSeconds: expect.any(Number),
    });
    await server.stop();
  });
});

describe.concurrent("TLS", () => {
  const pem = (name: string): string => locatePem(`${name}.pem`);
  const key = (name: string): string => locatePem(`${name}.key`);
  const SERVER = ["--tls-cert", pem("server"), "--tls-key", key("server")];
  const CLIENT = ["--client-tls-ca", pem("authority")];
  const certified = (name: string) => [
    ...CLIENT,
    "--client-tls-cert",
    pem(name),
    "--client-tls-key",
    key(name),
  ];
  /** By its name: for an address Node prints a warning of its own. */
  const endpointOf = (server: Server) => [
    "--endpoints",
    server.address.replace("127.0.0.1", "localhost"),
  ];
  const refused = {
    code: 3,
    stdout: "",
    stderr: expect.stringMatching(
      /^error: TSO_DEADLINE: no answer within \d+ ms; localhost:\d+: No connection established/,
    ),
  };
  const SHORT = ["--timeout", "1s"];

  test("all client commands work with the CA, and fail without it or without TLS", async () => {
    const server = await start(SERVER);
    const to = endpointOf(server);
    for (const verb of [
      ["ts"],
      ["seq", "next", "a"],
      ["seq", "peek", "a"],
      ["seq", "list"],
      ["lease", "acquire", "a"],
      ["frontier"],
      ["status"],
    ]) {
      expect(await run([...verb, ...to, ...CLIENT])).toMatchObject({ code: 0, stderr: "" });
    }
    expect(await run(["seq", "next", "a", ...to, ...SHORT])).toMatchObject(refused);
    expect(
      await run(["seq", "next", "a", ...to, ...SHORT, "--client-tls-ca", pem("stranger")]),
    ).toMatchObject(refused);
    expect(
      await run(["seq", "peek", "a", ...to, ...CLIENT]),
      "nothing was asked for",
    ).toMatchObject({ stdout: "1\n" });
    await server.stop();
  });

  test("with a client CA, only clients with a certificate from it are served", async () => {
    const server = await start([...SERVER, "--tls-client-ca", pem("authority")]);
    const to = endpointOf(server);
    expect(await run(["seq", "next", "a", ...to, ...certified("client")])).toMatchObject({
      code: 0,
      stdout: "0\n",
      stderr: "",
    });
    expect(
      await run(["seq", "next", "a", ...to, ...SHORT, ...certified("stranger")]),
    ).toMatchObject(refused);
    expect(await run(["seq", "next", "a", ...to, ...SHORT, ...CLIENT])).toMatchObject(refused);
    expect(await run(["seq", "next", "a", ...to, ...certified("client")])).toMatchObject({
      stdout: "1\n",
    });
    await server.stop();
  });

  test("can be configured through the environment", async () => {
    const server = await start([], {
      env: { TSORACLE_TLS_CERT: pem("server"), TSORACLE_TLS_KEY: key("server") },
    });
    expect(
      await run(["ts", ...endpointOf(server)], {
        env: { TSORACLE_CLIENT_TLS_CA: pem("authority") },
      }),
    ).toMatchObject({ code: 0, stderr: "" });
    await server.stop();
  });

  /** The name in the certificate that a new connection is shown. */
  const shown = ({ address }: Server): Promise<string> =>
    new Promise((resolve, reject) => {
      const socket = connectTls(
        {
          host: "127.0.0.1",
          port: Number(address.split(":")[1]),
          ALPNProtocols: ["h2"],
          rejectUnauthorized: false,
        },
        () => {
          resolve(String(socket.getPeerCertificate().subject.CN));
          socket.destroy();
        },
      );
      socket.on("error", reject);
    });

  test("a renewed certificate is served without a restart, once its key is there as well; calls in flight continue", async () => {
    const folder = processes.directory();
    mkdirSync(folder, { recursive: true });
    const cert = join(folder, "tls.pem");
    const secret = join(folder, "tls.key");
    const put = (name: string): void => copyFileSync(pem(name), cert);
    put("server");
    copyFileSync(key("server"), secret);
    const server = await start(["--tls-cert", cert, "--tls-key", secret]);
    expect(await shown(server)).toBe("server");
    put("nodes/renewed");
    await server.logged("tls-renewal-failed");
    expect(await shown(server)).toBe("server");
    copyFileSync(key("nodes/renewed"), secret);
    await server.logged("tls-renewed");
    expect(await shown(server)).toBe("renewed");
    await server.stop();
  });

  test.each([
    [
      "a key that is not the certificate's",
      ["--tls-cert", pem("server"), "--tls-key", key("client")],
    ],
    ["a certificate that is none", ["--tls-cert", key("server"), "--tls-key", key("server")]],
    ["an authority that is none", [...SERVER, "--tls-client-ca", key("server")]],
  ])("a server with %s does not start", async (_, args) => {
    const { code, stdout, stderr } = await run([
      ...args,
      "--listen",
      "127.0.0.1:0",
      "--init",
      "--state-dir",
      processes.directory(),
      "--log",
      "error",
    ]);
    expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
    expect(stderr).toMatch(/^error: TSO_INVALID_OPTION: .*\n$/);
  });

  test("a certificate that cannot be used is named", async () => {
    const { stderr } = await run([
      ...SERVER.slice(0, 3),
      key("client"),
      "--listen",
      "127.0.0.1:0",
      "--init",
      "--state-dir",
      processes.directory(),
      "--log",
      "error",
    ]);
    expect(stderr).toContain(key("client"));
  });

  test("a client's certificate that cannot be used is wrong usage, and named", async () => {
    const { code, stderr } = await run([
      "ts",
      "--endpoints",
      "127.0.0.1:1",
      ...CLIENT,
      "--client-tls-cert",
      pem("client"),
      "--client-tls-key",
      key("server"),
    ]);
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining(key("server")) });
  });

  test("a client command that connects to an IP address prints no Node warning", async () => {
    const server = await start(SERVER);
    expect(await ask(server, "ts", ...CLIENT)).toMatchObject({ code: 0, stderr: "" });
  });
});
