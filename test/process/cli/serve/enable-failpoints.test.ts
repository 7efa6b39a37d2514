/**
 * `--enable-failpoints`: a server fails as TSORACLE_FAILPOINTS says, and only where both are there.
 */
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { FailurePlan, parseFailures } from "../../../../src/testing/failpoints/schedule.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import {
  type Ended,
  logLines,
  Processes,
  type Running,
  type Server,
} from "../../../support/processes/server-process.ts";
import { Stubs } from "../../../support/processes/stubs.ts";

const processes = new Processes();
afterAll(() => processes.end());

const FLAG = "--enable-failpoints";

const environment = (schedule: string, seed = "") => ({
  env: { TSORACLE_FAILPOINTS: schedule, TSORACLE_FAILPOINTS_SEED: seed },
});
/** A caller does not retry a call for numbers that it may have got. */
const ONCE = ["--sessions-max", "0"];
const serve = (
  schedule: string,
  args: readonly string[] = [],
  directory = processes.directory(),
): Promise<Server> => processes.serve(directory, [FLAG, ...ONCE, ...args], environment(schedule));
const next = (server: Server): Running =>
  processes.start(["seq", "next", "a", "--timeout", "1h", "--endpoints", server.address]);

describe.concurrent("the variable without the flag", () => {
  test("breaks nothing; one warning says that it is ignored", async () => {
    const server = await processes.serve(
      processes.directory(),
      [],
      environment("journal/after-write=kill, server/request=kill"),
    );
    expect(await next(server).ended).toMatchObject({ code: 0, stdout: "0\n" });
    const { code, stderr } = await server.stop();
    expect(code).toBe(0);
    expect(logLines(stderr).filter(({ level }) => level !== "info")).toEqual([
      {
        level: "warn",
        time: expect.any(String),
        event: "failpoints-ignored",
        msg: expect.stringContaining(FLAG),
      },
    ]);
  });

  test("stops a server if the flag is set only in the environment", async () => {
    const { env } = environment("journal/after-write=kill, server/request=kill");
    const ended = await processes.run(["serve", "file", "--listen", "127.0.0.1:0"], {
      env: { ...env, TSORACLE_ENABLE_FAILPOINTS: "true" },
      cwd: processes.directory(),
    });
    expect(ended).toMatchObject({ code: 2, stdout: "" });
    expect(ended.stderr).toMatch(/^error: .*TSORACLE_ENABLE_FAILPOINTS.*--enable-failpoints/);
  });

  test("is known to commands that do not serve", async () => {
    expect(
      await processes.run(["decode", "1"], environment("journal/after-write=kill", "1")),
    ).toMatchObject({ code: 0, stderr: "" });
  });
});

describe.concurrent("wrong usage is refused before anything is opened, with 2 and the reason", () => {
  const start = async (
    args: readonly string[],
    env?: Readonly<Record<string, string>>,
  ): Promise<Ended> => {
    const directory = join(processes.directory(), "data");
    const ended = await processes.run(
      ["--listen", "127.0.0.1:0", "--state-dir", directory, ...args],
      { env },
    );
    expect(existsSync(directory), "the directory was made").toBe(false);
    return ended;
  };
  const refusal = (reason: string): Ended => ({
    code: 2,
    signal: undefined,
    stdout: "",
    stderr: `error: ${reason}\n`,
  });
  const missing =
    "--enable-failpoints requires a schedule in TSORACLE_FAILPOINTS, such as journal/after-write=kill@100 (see docs/reference/failpoints.md)";

  test.each<readonly [string, Readonly<Record<string, string>>, string]>([
    ["the flag alone", {}, missing],
    ["an empty schedule", { TSORACLE_FAILPOINTS: " " }, missing],
    [
      "a site that does not exist",
      { TSORACLE_FAILPOINTS: "journal/after-wirte=kill" },
      'environment variable TSORACLE_FAILPOINTS: there is no failpoint "journal/after-wirte": docs/reference/failpoints.md lists them',
    ],
    [
      "a seed that is no number",
      { TSORACLE_FAILPOINTS: "journal/after-write=kill", TSORACLE_FAILPOINTS_SEED: "x" },
      'environment variable TSORACLE_FAILPOINTS_SEED: "x" is not a whole number from 0 to 4294967295.',
    ],
  ])("%s", async (_, env, reason) => {
    expect(await start([FLAG], env)).toEqual(refusal(reason));
  });

  test("the flag in the configuration file", async () => {
    const config = join(processes.directory(), "tsoracle.json");
    writeFileSync(config, '{ "enable-failpoints": true }');
    expect(await start(["--config", config])).toEqual(
      refusal(
        `${config}: unknown key "enable-failpoints": --enable-failpoints cannot be set in a file`,
      ),
    );
  });
});

describe.concurrent("with both the variable and the flag", () => {
  test("kill logs the failpoint and kills the process, and durable writes survive", async () => {
    const directory = processes.directory();
    const server = await serve("server/after-sequence=kill@2", [], directory);
    expect(await server.logged("failpoints-armed")).toMatchObject({
      level: "warn",
      failures: "server/after-sequence=kill@2",
      seed: expect.any(Number),
    });
    expect(await next(server).ended).toMatchObject({ code: 0, stdout: "0\n" });
    expect(await next(server).ended).toMatchObject({ code: 4, stdout: "" });
    const { signal, stderr } = await server.ended;
    expect(signal).toBe("SIGKILL");
    expect(logLines(stderr).at(-1)).toMatchObject({
      level: "warn",
      event: "failpoint",
      failure: "server/after-sequence=kill@2",
      visit: 2,
    });

    const again = await processes.serve(directory);
    expect(await next(again).ended).toMatchObject({ code: 0, stdout: "2\n" });
    await again.stop();
  });

  test("error: the server ends with the reason, as after a failure of the disk", async () => {
    // so that the second write is the block's
    const lasting = ["--window-ahead", "1h", "--failover-advance", "1h"];
    const server = await serve("journal/before-write=error:ENOSPC@2", lasting);
    expect(await next(server).ended).toMatchObject({ code: 4, stdout: "" });
    expect(await server.ended).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(
        /^error: TSO_STORAGE: the disk under \S+ failed: ENOSPC: failpoint journal\/before-write$/m,
      ),
    });
  });

  test("stall blocks at the failpoint until SIGUSR2", async () => {
    const server = await serve("server/after-sequence=stall@1");
    const asked = next(server);
    expect(await server.logged("failpoint")).toMatchObject({
      level: "warn",
      visit: 1,
      msg: expect.stringContaining(`kill -USR2 ${server.pid}`),
    });
    expect(
      await processes.run(["ts", "--endpoints", server.address]),
      "the others are served",
    ).toMatchObject({ code: 0 });
    expect(asked.isOver).toBe(false);
    server.signal("SIGUSR2");
    expect(await asked.ended).toMatchObject({ code: 0, stdout: "0\n" });
    expect(await server.stop()).toMatchObject({ code: 0 });
  });

  test("a stalled failpoint does not prevent a shutdown", async () => {
    const server = await serve("server/after-sequence=stall", ["--shutdown-grace", "1ms"]);
    const asked = next(server);
    await server.logged("failpoint");
    expect(await server.stop()).toMatchObject({ code: 0 });
    expect(await asked.ended).toMatchObject({ code: 4 });
  });

  test("a seed gives the same failures again", async () => {
    const schedule = "server/request=delay:1ms@50%";
    const server = await processes.serve(processes.directory(), [FLAG], environment(schedule, "7"));
    const client = new Stubs(server.address);
    const visits = Array.from({ length: 20 }, (_, index) => index + 1);
    for (const _ of visits) {
      expect((await client.ask(client.tso, client.tso.getTs, { count: 1 })).ok).toBe(true);
    }
    client.close();
    const { stderr } = await server.stop();
    const plan = new FailurePlan(parseFailures(schedule), 7);
    const happened = logLines(stderr).flatMap(({ event, visit }) =>
      event === "failpoint" ? [visit] : [],
    );
    expect(happened).toEqual(visits.filter(() => plan.reach("server/request") !== undefined));
    expect(happened.length).toBeGreaterThan(0);
  });

  test("the armed failpoints are logged at the heartbeat interval", async () => {
    const server = await serve("server/request=delay:1ms@1, log/before-write=kill", [
      "--heartbeat-interval",
      "20ms",
    ]);
    await processes.run(["ts", "--endpoints", server.address]);
    const reminder = await server.until("it counted the request", () =>
      logLines(server.stderr).find(
        ({ event, happened }) =>
          event === "failpoints-still-armed" && JSON.stringify(happened).includes("1"),
      ),
    );
    expect(reminder).toMatchObject({
      level: "warn",
      failures: "server/request=delay:1ms@1,log/before-write=kill",
      reached: { "server/request": 1, "log/before-write": 0 },
      happened: { "server/request": 1, "log/before-write": 0 },
    });
    await server.stop();
  });

  test("a node of a cluster fails from its first write on", async () => {
    const [peer, client] = await reservePorts(2);
    const lists = [
      "--node-id",
      "1",
      "--peers",
      `1=127.0.0.1:${peer}`,
      "--tso-peers",
      `1=127.0.0.1:${client}`,
    ];
    const args = ["serve", "paxos", "--init", ...lists, "--data-dir", processes.directory()];
    const { signal, stderr } = await processes.run(
      [...args, FLAG],
      environment("forming/after-write=kill"),
    );
    expect(signal).toBe("SIGKILL");
    expect(stderr).not.toContain('"event":"serving"');
    expect(logLines(stderr).at(-1)).toMatchObject({
      failure: "forming/after-write=kill",
      visit: 1,
    });
    const again = processes.start(args);
    expect(await again.serving()).toBe(`127.0.0.1:${client}`);
    await again.stop();
  });
});
