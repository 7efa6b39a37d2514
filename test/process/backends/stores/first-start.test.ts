/** First starts, `tsoracle init` and interrupted imports, on a real etcd and PostgreSQL. */
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { NoData } from "../../../../src/lib/base/first-start.ts";
import { OracleTables } from "../../../../src/oracle/rules/state.ts";
import { expectUsageError, runInProcess } from "../../../support/in-process.ts";
import { ROOT } from "../../../support/manual.ts";
import { backupOf } from "../../../support/oracle/backup.ts";
import { reservePort } from "../../../support/processes/ports.ts";
import {
  linkLogClients,
  runInstead,
  unpackReleasedBuild,
} from "../../../support/processes/released-build.ts";
import {
  type Ended,
  Processes,
  type Running,
  type StartOptions,
} from "../../../support/processes/server-process.ts";
import { isMissing } from "../../../support/tools.ts";
import { type Database, startEtcd, startPostgres } from "./databases.ts";

const processes = new Processes();
afterEach(() => processes.end());

/** Writes a backup in which the sequence `invoices`, its last one, has granted 0 to 40. */
async function writeBackup(sequences: number): Promise<string> {
  const tables = new OracleTables();
  tables.change({ type: "high-water", highWater: Date.now() });
  for (let at = 1; at < sequences; at++) {
    tables.change({ type: "sequence", key: `a-${at}`, first: 0n, next: 1n });
  }
  tables.change({ type: "sequence", key: "invoices", first: 0n, next: 41n });
  const file = join(processes.directory(), "backup");
  writeFileSync(file, await backupOf(tables, Date.now()));
  return file;
}

function succeeded({ code, stdout, stderr }: Ended): string {
  expect(code, stderr).toBe(0);
  return stdout;
}

async function take(server: Running): Promise<number> {
  const endpoints = ["--endpoints", await server.leading(), "--timeout", "60s"];
  return Number(succeeded(await runInProcess(["seq", "next", "invoices", ...endpoints])));
}

/** Log lines can precede the error. */
function expectRefusal(ended: Ended, parts: readonly string[]): void {
  expectUsageError({ ...ended, stderr: ended.stderr.replace(/^\{.*\n/gm, "") }, parts);
}

/** Returns when a server has reported that an import blocks it. */
async function expectBlocked(server: Running): Promise<void> {
  await server.until(
    "it reports the import",
    () => /an import .*was interrupted/.exec(server.stderr) ?? undefined,
  );
  await server.stop();
  expect(server.stderr).not.toContain("data-created");
}

for (const [kind, start] of [
  ["etcd", startEtcd],
  ["postgres", startPostgres],
] as const) {
  describe.skipIf(isMissing(kind))(kind, () => {
    let database: Database;
    beforeAll(async () => {
      database = await start();
    });
    afterAll(() => database.close());

    function locate(name: string) {
      const flags = database.flagsOf(name);
      return {
        run: (...args: readonly string[]) => runInProcess([...args, ...flags]),
        async serve(args: readonly string[] = [], options?: StartOptions): Promise<Running> {
          const listen = ["--listen", `127.0.0.1:${await reservePort()}`];
          return processes.start(["serve", kind, ...listen, ...flags, ...args], options);
        },
        async check(create: boolean): Promise<void> {
          const store = database.open(name, create);
          await store.check().finally(() => store.close());
        },
        interrupt: (args: readonly string[], failures: string) =>
          processes.run([...args, ...flags], {
            fails: true,
            env: { FAILPOINTS_AT_START: JSON.stringify({ failures, seed: 1 }) },
          }),
      };
    }

    async function expectOccupied(name: string, reason = "already has data"): Promise<void> {
      const { code, stderr } = await locate(name).run("init");
      expect(stderr).toContain(reason);
      expect(code).not.toBe(0);
    }

    const USED = { code: "TSO_INVALID_OPTION", message: expect.stringContaining("--init") };

    test("a start without data names the location and the remedy, and creates nothing", async () => {
      const { serve, check } = locate("absent\r");
      const ended = await (await serve()).ended;
      expectRefusal(ended, ["absent\\r", "has no data", "tsoracle init --"]);
      expect(ended.stderr).not.toMatch(/s3cret|\r/);
      await expect(check(false)).rejects.toBeInstanceOf(NoData);
      expect(await (await serve(["--init", "--require-data"])).ended).toMatchObject({ code: 2 });
      expect(await database.has("absent\r")).toBe(false);
    });

    test("a server that starts during an outage is refused when the store responds", async () => {
      const restart = await database.stop();
      const server = await locate("late").serve();
      await server.serving().finally(restart);
      expect(await server.ended).toMatchObject({
        code: 2,
        stderr: expect.stringContaining("has no data"),
      });
      expect(await database.has("late")).toBe(false);
    });

    test("--init can be repeated after a busy port, and is refused once a server has led", async () => {
      const { serve, check } = locate("once");
      const port = await reservePort();
      const blocker = createServer().listen(port, "127.0.0.1");
      await once(blocker, "listening");
      const busy = ["serve", kind, "--init", "--listen", `127.0.0.1:${port}`];
      const failed = await processes.run([...busy, ...database.flagsOf("once")]);
      blocker.close();
      expect(failed.stderr).toContain(`${port}`);
      expect(failed.code).not.toBe(0);

      const first = await serve(["--init"]);
      expect(await take(first)).toBe(0);
      await expect(check(true)).rejects.toMatchObject(USED);
      await expectOccupied("once");
      await first.stop();
      expectRefusal(await (await serve(["--init"])).ended, ["once", "already has data"]);
      expect(await take(await serve())).toBe(1);
    });

    test("sequences without their head are not a place for a new oracle", async () => {
      const { run, check } = locate("headless");
      succeeded(await run("import", await writeBackup(1), "--skip", "0"));
      await database.behead("headless");
      await expect(check(true)).rejects.toMatchObject(USED);
      await expect(check(false)).rejects.toBeInstanceOf(NoData);
      await expectOccupied("headless");
    });

    test("of concurrent inits one succeeds, and its seed is kept", async () => {
      const { run, serve } = locate("seeded");
      const seeds = [1, 2, 3, 4].map((step) => Date.now() + step * 10_000);
      const flags = database.flagsOf("seeded");
      const ended = await Promise.all(
        seeds.map((seed) => processes.run(["init", "--seed-physical-ms", `${seed}`, ...flags])),
      );
      const accepted = seeds.filter((_, at) => ended[at]?.code === 0);
      expect(accepted).toHaveLength(1);
      const report = JSON.parse(succeeded(await run("doctor", "--json")));
      expect(report).toMatchObject({ highWater: accepted[0], faults: [] });
      expect(await take(await serve())).toBe(0);
    });

    test("an initialised store accepts `create` and an import, but no second init", async () => {
      const { run, serve, check } = locate("initialised");
      succeeded(await run("init"));
      await check(true);
      await expectOccupied("initialised");
      expectUsageError(await run("recover", "--json", "--nothing-is-missing"), ["missing"]);
      succeeded(await run("import", await writeBackup(1), "--skip", "0"));
      await expect(check(true)).rejects.toMatchObject(USED);
      expect(await take(await serve())).toBe(41);
    });

    test.for([
      { name: "small", sequences: 1, failures: "store-import/blocked=kill" },
      { name: "failed", sequences: 1, failures: "store-import/written=throw" },
      { name: "large", sequences: 9_000, failures: "store-import/written=kill" },
      { name: "prepared", sequences: 1, failures: "store-import/blocked=error" },
    ])("the import of a $name state leaves nothing that serves: $failures", async (each) => {
      const { run, serve, check, interrupt } = locate(each.name);
      if (each.name === "prepared") succeeded(await run("init"));
      const command = ["import", await writeBackup(each.sequences), "--skip", "0"];
      expect((await interrupt(command, each.failures)).code).not.toBe(0);

      await expectBlocked(await serve());
      await expect(check(true)).rejects.toMatchObject(USED);
      await expectOccupied(each.name, "was interrupted");
      expect((await run("doctor")).code).toBe(1);
      expect((await run("export", join(processes.directory(), "export"))).code).toBe(1);

      succeeded(await run(...command));
      expect(await take(await serve())).toBe(41);
    });

    test("an import that cannot read its file blocks an initialised store, but no used one", async () => {
      const { run, serve } = locate("truncated");
      const file = await writeBackup(1);
      const truncated = join(processes.directory(), "truncated");
      writeFileSync(truncated, readFileSync(file).subarray(0, -10));
      succeeded(await run("init"));
      const application = join(ROOT, "test/fixtures/released/application-110/application.backup");
      expectUsageError(await run("import", application, "--skip", "1"), ["--data-dir"]);
      succeeded(await run("doctor"));

      expect((await run("import", truncated, "--skip", "0")).code).toBe(1);
      expectUsageError(await run("import", file), ["--skip"]);
      await expectBlocked(await serve());
      succeeded(await run("import", file, "--skip", "0"));
      expect((await run("import", truncated, "--skip", "0")).code).toBe(1);
      expect(await take(await serve())).toBe(41);
    });

    test("the previous release does not serve after an interrupted import", async () => {
      const { serve, interrupt } = locate("previous");
      const command = ["import", await writeBackup(1), "--skip", "0"];
      expect(await interrupt(command, "store-import/blocked=kill")).toMatchObject({
        signal: "SIGKILL",
      });
      const released = unpackReleasedBuild(processes.directory());
      linkLogClients(released);
      await expectBlocked(await serve([], { wrapper: runInstead(released) }));
    });

    test("an interrupted recovery blocks the state that it was meant to raise", async () => {
      const { run, serve, interrupt } = locate("recovered");
      succeeded(await run("import", await writeBackup(1), "--skip", "0"));
      const command = ["recover", "--skip", "9"];
      expect(await interrupt(command, "store-import/blocked=kill")).toMatchObject({
        signal: "SIGKILL",
      });
      await expectBlocked(await serve());
      succeeded(await run(...command));
      expect(await take(await serve())).toBe(50);
    });

    test("an import that conflicts with the state leaves it usable", async () => {
      const { run, serve } = locate("conflict");
      succeeded(await run("import", await writeBackup(1), "--skip", "0"));
      const other = new OracleTables();
      other.change({ type: "high-water", highWater: Date.now() });
      other.change({ type: "sequence", key: "invoices", first: 5n, next: 99n });
      const file = join(processes.directory(), "other");
      writeFileSync(file, await backupOf(other, Date.now()));
      expectUsageError(await run("import", file, "--skip", "0"), ["cannot be merged"]);
      succeeded(await run("doctor"));
      expect(await take(await serve())).toBe(41);
    });
  });
}
