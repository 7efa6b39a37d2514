/** `tsoracle recover`, and the commands around it, after a rollback of a real etcd or PostgreSQL. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { HOUR_MS } from "../../../src/lib/platform/format.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { physicalMsOf } from "../../../src/oracle/rules/timestamp.ts";
import { EtcdCluster } from "../../support/etcd/etcd-cluster.ts";
import { expectUsageError, runInProcess } from "../../support/in-process.ts";
import { backupOf } from "../../support/oracle/backup.ts";
import { PostgresServer } from "../../support/postgres/postgres-server.ts";
import { readBlock } from "../../support/processes/manual-shell.ts";
import { reservePort } from "../../support/processes/ports.ts";
import { type Ended, Processes, type Server } from "../../support/processes/server-process.ts";
import { readScreen } from "../../support/restore-report.ts";
import { expectShownOutput } from "../../support/shown-output.ts";
import { isMissing } from "../../support/tools.ts";
import { until } from "../../support/until.ts";

interface Store {
  /** The flags for the oracle in a prefix or schema. */
  flagsOf(place: string): readonly string[];
  /** Returns a function that sets the oracle's data back to what it is now. */
  save(place: string): Promise<() => Promise<unknown>>;
  close(): Promise<void>;
}

async function startPostgres(): Promise<Store> {
  const database = await PostgresServer.start();
  return {
    flagsOf: (place) => ["--postgres-url", database.url, "--postgres-schema", place],
    async save(place) {
      await database.sql(`
        begin isolation level repeatable read;
        create table ${place}.old_head as table ${place}.head;
        create table ${place}.old_items as table ${place}.items;
        commit`);
      return () =>
        database.sql(`
          update ${place}.head set (token, state) = (select token, state from ${place}.old_head);
          delete from ${place}.items;
          insert into ${place}.items overriding system value table ${place}.old_items`);
    },
    close: () => database.close(),
  };
}

async function startEtcd(): Promise<Store> {
  const etcd = await EtcdCluster.start({ members: 1 });
  const [endpoint = ""] = etcd.endpoints;
  const call = async (method: string, request: object): Promise<unknown> => {
    const body = JSON.stringify(request);
    const response = await fetch(`http://${endpoint}/v3/kv/${method}`, { method: "POST", body });
    expect(response.status).toBe(200);
    return response.json();
  };
  /** Keys and values are in base64. The keys of the election are left out. */
  const read = async (place: string): Promise<ReadonlyMap<string, string>> => {
    const found = await call("range", { key: btoa(`/${place}/`), range_end: btoa(`/${place}0`) });
    const { kvs } = found as { kvs: { key: string; value: string }[] };
    const data = kvs.filter(({ key }) => !/\/(?:leader|fence)$/.test(atob(key)));
    return new Map(data.map(({ key, value }) => [key, value]));
  };
  return {
    flagsOf: (place) => ["--etcd-endpoints", endpoint, "--etcd-prefix", `/${place}/`],
    async save(place) {
      const saved = await read(place);
      return async () => {
        const added = [...(await read(place)).keys()].filter((key) => !saved.has(key));
        const success = [
          ...added.map((key) => ({ request_delete_range: { key } })),
          ...[...saved].map(([key, value]) => ({ request_put: { key, value } })),
        ];
        return call("txn", { success });
      };
    },
    close: () => etcd.close(),
  };
}

const processes = new Processes();
afterEach(() => processes.end());

function writeList(rows: string, header = "key\tnext"): string {
  const path = join(processes.directory(), "next.tsv");
  writeFileSync(path, `${header}\n${rows}`);
  return path;
}

async function withClient<T>(
  { address }: Server,
  work: (client: OracleClient) => Promise<T>,
): Promise<T> {
  const client = OracleClient.connect([address], { deadlineMs: 60_000 });
  try {
    return await work(client);
  } finally {
    await client.close();
  }
}

function parse({ code, stdout, stderr }: Ended) {
  expect(code, stderr).toBe(0);
  return JSON.parse(stdout);
}

for (const [kind, start] of [
  ["etcd", startEtcd],
  ["postgres", startPostgres],
] as const) {
  describe.skipIf(isMissing(kind))(`recover on ${kind}`, () => {
    let store: Store;
    beforeAll(async () => {
      store = await start();
    });
    afterAll(() => store.close());

    function open(place: string) {
      const flags = store.flagsOf(place);
      const run = (...args: readonly string[]) => runInProcess([...args, ...flags]);
      return {
        run,
        async serve(...args: readonly string[]): Promise<Server> {
          const listen = ["--listen", `127.0.0.1:${await reservePort()}`];
          const running = processes.start(["serve", kind, ...listen, ...flags, ...args]);
          return Object.assign(running, { address: await running.serving() });
        },
        list: async () => (await run("seq", "list")).stdout,
        blocked: async (): Promise<string | undefined> =>
          JSON.parse((await run("doctor", "--json")).stdout).blocked,
      };
    }

    test("import and recover allow for a stored clock that is ahead", async () => {
      const { run, serve } = open("ahead");
      const tables = new OracleTables();
      tables.change({ type: "clock", clock: Date.now() + HOUR_MS });
      const file = join(processes.directory(), "backup");
      writeFileSync(file, await backupOf(tables, Date.now()));
      const covered = Date.now() + HOUR_MS + 300_000;
      const imported = parse(await run("import", file, "--skip", "0", "--json"));
      expect(imported.highWater).toBeGreaterThan(covered);
      const recovered = parse(await run("recover", "--skip", "1", "--json"));
      expect(recovered.highWater).toBeGreaterThan(covered);
      const first = await withClient(await serve(), (client) => client.getTs());
      expect(physicalMsOf(first)).toBeGreaterThan(covered);
    });

    test("a store stays blocked through every mistake, and a waiting server then resumes", async () => {
      const { run, serve, list, blocked } = open("lost");
      const first = await serve("--init");
      const before = await withClient(first, async (client) => {
        await client.getSeq("invoices", 5);
        await client.getSeq("orders", 2);
        const rollBack = await store.save("lost");
        await client.getSeq("invoices", 7);
        await client.getSeq("refunds", 3);
        const seen = { timestamp: await client.getTs(), epoch: client.epoch ?? 0n };
        await rollBack();
        return seen;
      });
      const lostAtMs = Date.now();
      const reason = await until("the store is blocked", blocked, 100);
      expect((await first.ended).code).toBe(1);
      const waiting = await serve();

      const shown = await run("recover");
      expect(shown.code).toBe(2);
      expect(shown.stdout).toContain(reason);
      expect(shown.stdout).toContain("2 sequences");
      expect(await run("seq", "list")).toMatchObject({
        stdout: "invoices\t0\t5\norders\t0\t2\n",
        stderr: expect.stringContaining(reason),
      });

      const directory = processes.directory();
      const copy = join(directory, "copy");
      const plain = join(directory, "plain");
      expect(parse(await run("export", copy, "--json")).loss).toContain(reason);
      const elsewhere = ["--data-dir", join(directory, "single")];
      expectUsageError(await runInProcess(["import", copy, ...elsewhere]), ["--sequences"]);
      await runInProcess(["init", ...elsewhere]);
      await runInProcess(["export", plain, ...elsewhere]);
      expect(await run("import", plain, "--nothing-is-missing")).toMatchObject({
        code: 1,
        stderr: expect.stringContaining("tsoracle recover"),
      });

      expectUsageError(await run("import", plain, "--skip", "100"), ['"invoices"', "--sequences"]);

      const recover = (text: string) => run("recover", "--json", "--sequences", writeList(text));
      expectUsageError(await recover("invoices\t12\n"), ['"orders"', "--allow-unlisted-keys"]);
      expectUsageError(await recover("invoices\t4\norders\t2\n"), ['"invoices" (4, ']);
      expectUsageError(await recover("Invoices\t12\norders\t2\n"), ["Invoices"]);
      expect(await blocked()).toBe(reason);
      expect(await list()).toBe("invoices\t0\t5\norders\t0\t2\n");

      const began = Date.now();
      const report = parse(await recover("invoices\t12\norders\t2\nrefunds\t3\n"));
      expect(report).toMatchObject({
        blocked: reason,
        keys: { raised: ["invoices"], created: ["refunds"], unlisted: [] },
      });
      expect(report.leasesEnd).toBeGreaterThanOrEqual(began + 300_000);
      await withClient(waiting, async (client) => {
        const next = async (key: string) => (await client.getSeq(key, 1)).start;
        expect(await Promise.all(["invoices", "orders", "refunds"].map(next))).toEqual([
          12n,
          2n,
          3n,
        ]);
        const timestamp = await client.getTs();
        expect(timestamp).toBeGreaterThan(before.timestamp);
        expect(physicalMsOf(timestamp)).toBeGreaterThan(report.leasesEnd);
        // On PostgreSQL, the clock puts an epoch beyond those that the rollback has lost.
        const lost = kind === "postgres" ? BigInt(lostAtMs) : before.epoch + 1_000n;
        expect(client.epoch).toBeGreaterThan(lost);
        expect(client.epoch).toBeGreaterThan(before.epoch);
      });

      expect(await run("recover", "--skip", "100")).toMatchObject({
        code: 1,
        stderr: expect.stringContaining(`the server at ${waiting.address}`),
      });
      expect(await list()).toBe("invoices\t0\t13\norders\t0\t3\nrefunds\t2\t4\n");
    });

    test("the manual's steps print what it shows", async () => {
      const { run, serve } = open("manual");
      const server = await serve("--init");
      await withClient(server, (client) => client.getSeq("invoices", 5));
      await server.stop();
      const { stdout, stderr } = await run("recover");
      expectShownOutput("store-rollback", "tsoracle recover\n", stdout + stderr);
      const list = writeList(readBlock("store-rollback", "key,next"), "");
      const recovered = await run("recover", "--sequences", list);
      expectShownOutput("store-rollback", "tsoracle recover --sequences", recovered.stdout);
    });

    test("a missing state needs a list, which later runs can only raise", async () => {
      const { run, serve, list } = open("missing");
      for (const args of [["--skip", "5"], ["--nothing-is-missing"]]) {
        expectUsageError(await run("recover", "--json", ...args), ["missing", "--sequences"]);
      }
      expect((await run("doctor")).code).toBe(1);

      const recover = async (...args: readonly string[]) => {
        const { code, stdout, stderr } = await run("recover", ...args);
        expect(code, stderr).toBe(0);
        return stdout;
      };
      const last = writeList("a,39\nb,6\n", "key,max");
      expect(readScreen(await run("recover", "--sequences", last, "--values", "last"))).toMatch(
        /had no state.*any leases: until 2\d{3}-/s,
      );
      await recover("--sequences", writeList("a\t42\n"), "--allow-unlisted-keys");
      await recover("--sequences", writeList("a\t1\nb\t1\n"), "--allow-unlisted-keys");
      expect(await recover("--nothing-is-missing")).not.toContain("warning");
      expect(await list()).toBe("a\t39\t42\nb\t6\t7\n");
      expect(await recover("--skip", "10")).toContain("another run skips 10 more");
      await recover("--skip", "10", "--sequences", writeList("a\t100\n"));
      expect(await list()).toBe("a\t39\t100\nb\t6\t27\n");

      expect((await run("doctor")).code).toBe(0);
      const server = await serve();
      expect((await withClient(server, (client) => client.getSeq("a", 1))).start).toBe(100n);
    });

    test("a start refuses an empty location, and leaves it empty", async () => {
      const { run, serve } = open("empty");
      await expect(serve()).rejects.toThrow(/error: .*no data/);
      expect(await run("doctor")).toMatchObject({
        code: 1,
        stderr: expect.stringContaining("has no oracle state"),
      });
    });
  });
}
