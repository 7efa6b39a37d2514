/** An etcd prefix or a PostgreSQL schema from an environment file that was saved with CRLF. */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { EtcdCluster } from "../../../support/etcd/etcd-cluster.ts";
import { expectUsageError, runInProcess } from "../../../support/in-process.ts";
import { PostgresServer, urlOf } from "../../../support/postgres/postgres-server.ts";
import { reservePort } from "../../../support/processes/ports.ts";
import { logLines, Processes } from "../../../support/processes/server-process.ts";
import { isMissing } from "../../../support/tools.ts";

const processes = new Processes();
afterAll(() => processes.end());

interface Store {
  /** The flags that select the oracle with this name. */
  locate(name: string): readonly string[];
  /** Returns the flags for a role that may create `name`, but cannot read any other. */
  restrictTo(name: string): Promise<readonly string[]>;
  close(): Promise<unknown>;
}

async function startEtcd(): Promise<Store> {
  const etcd = await EtcdCluster.start({ members: 1 });
  const endpoints = etcd.endpoints.join();
  const locate = (name: string) => ["--etcd-endpoints", endpoints, "--etcd-prefix", name];
  const restrictTo = async (name: string) => {
    for (const args of [
      ["user", "add", "root:secret"],
      ["user", "grant-role", "root", "root"],
      ["user", "add", "narrow:secret"],
      ["role", "add", "narrow"],
      ["role", "grant-permission", "narrow", "--prefix=true", "readwrite", `${name}/`],
      ["user", "grant-role", "narrow", "narrow"],
      ["auth", "enable"],
    ]) {
      execFileSync("etcdctl", ["--endpoints", endpoints, ...args], { stdio: "pipe" });
    }
    const password = join(processes.directory(), "password");
    writeFileSync(password, "secret");
    return [...locate(name), "--etcd-user", "narrow", "--etcd-password-file", password];
  };
  return { locate, restrictTo, close: () => etcd.close() };
}

async function startPostgres(): Promise<Store> {
  const database = await PostgresServer.start({ hba: ["host all narrow 127.0.0.1/32 trust"] });
  const locate = (name: string, url = database.url) => [
    "--postgres-url",
    url,
    "--postgres-schema",
    name,
  ];
  const restrictTo = async (name: string) => {
    await database.sql("create role narrow login; grant create on database postgres to narrow");
    return locate(name, urlOf([database], { user: "narrow", password: "unused" }));
  };
  return { locate, restrictTo, close: () => database.close() };
}

for (const [kind, start] of [
  ["etcd", startEtcd],
  ["postgres", startPostgres],
] as const) {
  describe.skipIf(isMissing(kind) || (kind === "etcd" && isMissing("etcdctl")))(kind, () => {
    let store: Store;
    const exported = join(processes.directory(), "export");
    const importInto = (name: string) => runInProcess(["import", exported, ...store.locate(name)]);

    async function serve(flags: readonly string[]) {
      const listen = `127.0.0.1:${await reservePort()}`;
      return processes.start(["serve", kind, "--listen", listen, ...flags]);
    }

    /** Starts a server, takes a number, and stops the server. */
    async function take(flags: readonly string[]) {
      const server = await serve(flags);
      const endpoints = ["--endpoints", await server.leading(), "--timeout", "60s"];
      const { stdout } = await runInProcess(["seq", "next", "invoices", ...endpoints]);
      const events = logLines((await server.stop()).stderr).map(({ event }) => event);
      return { number: Number(stdout), isWarned: events.includes("name-has-line-break") };
    }

    beforeAll(async () => {
      store = await start();
      await take(store.locate("used"));
      await runInProcess(["export", exported, ...store.locate("used")]);
    });
    afterAll(() => store.close());

    test("no command creates an existing name plus a line break", async () => {
      const server = await serve(store.locate("used\r"));
      expectUsageError(await server.ended, ['"used\\r"', '"used"']);
      const recover = ["recover", "--nothing-is-missing", ...store.locate("used\r")];
      expectUsageError(await runInProcess(recover), ['"used\\r"', '"used"']);
      expectUsageError(await importInto("used\n"), ['"used\\n"', '"used"']);
    });

    test("a new name gets one warning, and stays usable beside the plain name", async () => {
      expect(await take(store.locate("new\r"))).toEqual({ number: 0, isWarned: true });
      expect(await importInto("new")).toMatchObject({ code: 0 });
      expect(await take(store.locate("new\r"))).toEqual({ number: 1, isWarned: false });
      const stderr = expect.stringContaining('"imported\\r"');
      expect(await importInto("imported\r")).toMatchObject({ code: 0, stderr });
    });

    test("a role that may not read the plain name gets only the warning", async () => {
      expect(await take(await store.restrictTo("used\r"))).toEqual({ number: 0, isWarned: true });
    });
  });
}
