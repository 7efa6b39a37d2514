/** `tsoracle backup` of running servers, and what `import` makes of it. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { writeOutput } from "../../../src/cli/io/output-files.ts";
import { withLeader } from "../../../src/cli/remote/leader-calls.ts";
import { OracleClient } from "../../../src/client/index.ts";
import { readFileDirectory } from "../../../src/oracle/drivers/file.ts";
import { ExportReader } from "../../../src/oracle/portable.ts";
import { backUpState } from "../../../src/recovery/backup.ts";
import { runInProcess } from "../../support/in-process.ts";
import { findCommands, readFile } from "../../support/manual.ts";
import { type Ended, Processes, type Server } from "../../support/processes/server-process.ts";
import { readScreen } from "../../support/restore-report.ts";
import { StatusCluster } from "../../support/status-cluster.ts";

const processes = new Processes();
afterAll(() => processes.end());

const run = (...args: readonly string[]): Promise<Ended> => processes.run(args);
const inNew = (name: string): string => join(processes.directory(), name);

async function next(server: Server, key: string, count = 1): Promise<string> {
  const { stdout } = await run(
    ...["seq", "next", key, "-n", `${count}`],
    ...["--endpoints", server.address],
  );
  return stdout.split("\n")[0] ?? "";
}

async function backup(server: Server): Promise<string> {
  const file = inNew("oracle.backup");
  expect(await run("backup", file, "--endpoints", server.address)).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^backed up .*: 2 sequences, 1 lease, .*\nthe state at 20/),
    stderr: "",
  });
  return file;
}

test("a single server is restored from a backup, above what it granted later", async () => {
  const old = await processes.serve(processes.directory());
  await next(old, "invoices", 7);
  await next(old, "orders", 3);
  await run("lease", "acquire", "holder", "--ttl", "60s", "--endpoints", old.address);
  const file = await backup(old);
  expect(await next(old, "invoices", 5)).toBe("7");
  await next(old, "new", 4);
  const { stdout: latest } = await run("ts", "--endpoints", old.address);
  await old.kill();

  const directory = inNew("restored");
  const restore = (...args: readonly string[]): Promise<Ended> =>
    run("import", file, "--data-dir", directory, ...args);
  expect(await restore()).toMatchObject({
    code: 2,
    stdout: "",
    stderr: expect.stringMatching(
      /is a backup of a running server, so it does not include .*--sequences FILE.*--skip N.*Nothing was changed/,
    ),
  });
  expect(existsSync(directory)).toBe(false);

  const records = inNew("records");
  writeFileSync(records, "key\tnext\nInvoices\t12\n");
  expect(await restore("--sequences", records, "--skip", "1")).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(
      'line 2: "Invoices" is a new key, but the similar stored key "invoices" is',
    ),
  });
  expect(existsSync(directory)).toBe(false);

  writeFileSync(records, "key\tnext\ninvoices\t5\n");
  expect(await restore("--sequences", records)).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/"orders".*"invoices" \(5, .* 7\).*--allow-unlisted-keys/),
  });
  expect(existsSync(directory)).toBe(false);

  writeFileSync(records, "key\tnext\ninvoices\t12\nnew\t4\n");
  const restored = await restore("--sequences", records, "--allow-unlisted-keys");
  expect(restored).toMatchObject({ code: 0, stderr: "" });
  const report = readScreen(restored);
  expect(report).toContain(
    '- new: "new" begins at 4\n- not in the list: "orders" continues at 3\n- raised: "invoices" from 7 to 12\n',
  );
  expect(report).toMatch(
    /^- any claims of sequences made after the backup.*^- any leases: until 20\S+Z/ms,
  );
  // the same again, and further
  expect(readScreen(await restore("--sequences", records, "--skip", "10"))).toMatch(
    /"invoices" from 12 to 17\n.*"orders" from 3 to 13\n.*"new" from 4 to 14\n$/,
  );

  const fresh = await processes.serve(directory);
  expect([await next(fresh, "invoices"), await next(fresh, "orders")]).toEqual(["17", "13"]);
  expect(await next(fresh, "new")).toBe("14");
  const { stdout: first } = await run("ts", "--endpoints", fresh.address);
  // above the longest lease, too, that the old server can have granted
  expect((BigInt(first) - BigInt(latest)) >> 18n).toBeGreaterThan(300_000n);
});

test("a report that does not fit is saved, or else printed in full", async () => {
  const cwd = processes.directory();
  await run("init", "--data-dir", join(cwd, "empty"));
  await run("export", "--data-dir", join(cwd, "empty"), join(cwd, "export"));
  const lines = Array.from({ length: 500 }, (_, at) => `series-${at},7\n`);
  writeFileSync(join(cwd, "list"), `Invoice numbers\nkey,next\n${lines.join("")}`);
  const restore = (into: string, TMPDIR: string) =>
    processes.run(["import", "export", "--data-dir", into, "--sequences", "list"], {
      cwd,
      env: { TMPDIR },
    });
  const last = '- new: "series-499" begins at 7\n';

  const report = readScreen(await restore("a", cwd));
  expect(report).toMatch(/^- warning: .*"Invoice numbers"/m);
  const [, file = ""] = /see (\S+), or use --json\n$/.exec(report) ?? [];
  expect(readFileSync(file, "utf8")).toContain(last);
  expect((await restore("b", join(cwd, "missing"))).stdout).toContain(last);
});

test("a state that is rebuilt as the manual says continues above the records, despite seq init", async () => {
  const [, section = ""] = readFile("docs/operations/recovery.md").split("## Rebuild without");
  const commands = findCommands(section.split("\n## ")[0] ?? "");
  const cwd = processes.directory();
  writeFileSync(join(cwd, "next.csv"), "key,next\ninvoices,1042\n");
  const startedMs = Date.now();
  for (const command of [
    ...commands,
    "tsoracle import oracle.backup --data-dir restored --sequences next.csv",
  ]) {
    const ended = await runInProcess(command.split(" ").slice(1), { cwd });
    expect(ended, command).toMatchObject({ code: 0 });
  }

  const server = await processes.serve(join(cwd, "restored"));
  const endpoints = ["--endpoints", server.address];
  const lowered = await run("seq", "init", "invoices", "--first", "1", ...endpoints);
  expect(lowered.code).toBe(3);
  expect(await next(server, "invoices")).toBe("1042");
  const { stdout: first } = await run("ts", ...endpoints);
  expect(Number(BigInt(first) >> 18n)).toBeGreaterThan(startedMs + 300_000);
});

test("a backup goes through pipes completely, or the command fails", async () => {
  const server = await processes.serve(processes.directory());
  await run("seq", "next", "invoices", "--claim", "order-1", "--endpoints", server.address);
  const cwd = processes.directory();
  /** Runs a script in which "$@" is the command. */
  const shell = (script: string): Promise<Ended> =>
    processes.run([], {
      wrapper: ["bash", "-o", "pipefail", "-c", `cd ${cwd}; ${script}`, "bash"],
      env: { TSORACLE_ENDPOINTS: server.address },
    });

  expect(await shell('"$@" backup - | "$@" import - --data-dir new --skip 5')).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(
      /^restored standard input of \S+ into new\n.*"invoices" from 1 to 6\n$/s,
    ),
    stderr: expect.stringMatching(/^backed up \S+ to standard output: 1 sequence/),
  });
  const saved = await shell('"$@" backup - --json > saved');
  expect(JSON.parse(saved.stderr).bytes).toBe(readFileSync(join(cwd, "saved")).length);
  const copied = '"$@" import <("$@" export - --data-dir new) --data-dir copy --nothing-is-missing';
  expect(await shell(copied)).toMatchObject({ code: 0 });
  const claims = [...(await readFileDirectory({ directory: join(cwd, "copy") })).claims.claims()];
  expect(claims).toMatchObject([{ key: "invoices", name: "order-1", first: 0n }]);

  expect(await shell('head -c -1 saved | "$@" import - --data-dir cut --skip 5')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("standard input is not an exported state, or is damaged"),
  });
  expect(await shell('"$@" import - --data-dir cut --sequences - < saved')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("cannot both be standard input"),
  });
  // the reader has ended before the command starts
  expect(await shell('exec 3> >(true); wait $!; "$@" backup - >&3')).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^error: standard output is incomplete.*closed the pipe\n$/),
  });
  expect(readdirSync(cwd).sort()).toEqual(["copy", "new", "saved"]);
});

test("snapshot inspect recognises a backup, and counts its contents", async () => {
  const server = await processes.serve(processes.directory());
  await next(server, "invoices");
  await next(server, "orders");
  await run("lease", "acquire", "holder", "--endpoints", server.address);
  const file = await backup(server);
  expect(await run("snapshot", "inspect", file)).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^a backup of a running server: 2 sequences, 1 lease/),
  });
});

test("a backup is written atomically, and overwrites nothing", async () => {
  const directory = processes.directory();
  const file = join(directory, "oracle.backup");
  const [refused] = await Promise.all([
    run("backup", file, "--endpoints", "127.0.0.1:1", "--timeout", "500ms"),
  ]);
  expect(refused).toMatchObject({ code: 3, stderr: expect.stringContaining("127.0.0.1:1") });
  expect(readdirSync(directory)).toEqual([]);
  writeFileSync(file, "mine");
  const server = await processes.serve(processes.directory());
  expect(await run("backup", file, "--endpoints", server.address)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(`${file} already exists and will not be overwritten`),
  });
  expect(readFileSync(file, "utf8")).toBe("mine");
  expect(readdirSync(directory)).toEqual(["oracle.backup"]);
});

test("a cluster is backed up as of one entry, while it grants and its leader changes", async () => {
  const cluster = await StatusCluster.start(processes.directory());
  const client = OracleClient.connect(cluster.endpoints, { deadlineMs: 60_000 });
  const flags = { endpoints: cluster.endpoints, timeout: 60_000 };
  let isOver = false;
  try {
    // more than one part, and pairs that are always granted together
    const keys = Array.from({ length: 1_500 }, (_, at) => `key ${at}`);
    for (let at = 0; at < keys.length; at += 100) {
      await client.getSeqBatch(keys.slice(at, at + 100).map((key) => ({ key, count: 1 })));
    }
    const pairs = (async () => {
      while (!isOver) {
        await client
          .getSeqBatch([
            { key: "key 0", count: 1 },
            { key: "key 1499", count: 1 },
          ])
          .catch(() => undefined); // a leader change may leave its outcome open
      }
    })();
    for (const change of [false, true]) {
      const file = inNew("oracle.backup");
      const stopped = change ? cluster.stop(cluster.leader ?? 0) : undefined;
      const { head } = await withLeader(flags, (calls) =>
        backUpState(
          (request) => calls.call("copyState", request),
          (chunks) => writeOutput(file, chunks),
        ),
      );
      await stopped;
      expect(head.running?.entry).toBeGreaterThan(0);
      expect(head.running?.clusterId).toMatch(/./);
      const reader = new ExportReader();
      reader.push(readFileSync(file));
      const { tables } = reader.finish();
      expect(tables.sequenceCount).toBe(keys.length);
      expect(tables.sequence("key 0")).toEqual(tables.sequence("key 1499"));
    }
    isOver = true;
    await pairs;
  } finally {
    isOver = true;
    await client.close();
    await cluster.close();
  }
});
