/** What operators do with servers on a real PostgreSQL, as a role with the documented rights. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { expectUsageError, runInProcess } from "../../../../support/in-process.ts";
import { PostgresServer, urlOf } from "../../../../support/postgres/postgres-server.ts";
import { reservePort } from "../../../../support/processes/ports.ts";
import {
  type Ended,
  Processes,
  type Running,
  type StartOptions,
} from "../../../../support/processes/server-process.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

const processes = new Processes();
const PASSWORD = "first-s3cret";

describe.skipIf(isMissing("postgres"))("the commands for servers on PostgreSQL", () => {
  let database: PostgresServer;
  let leader: Running;
  let standby: Running;
  let endpoints: string;
  let directory: string;

  const urlWith = (password: string): string => urlOf([database], { user: "oracle", password });

  /** Every output is checked for the passwords. */
  function succeeded({ code, stdout, stderr }: Ended): string {
    expect(code, stderr).toBe(0);
    expect(stdout + stderr).not.toContain("s3cret");
    return stdout;
  }

  const onStore = (...args: readonly string[]): Promise<Ended> =>
    runInProcess([...args, "--postgres-url", urlWith(PASSWORD)]);
  const asOwner = (schema: string, ...args: readonly string[]): Promise<Ended> =>
    runInProcess([...args, "--postgres-url", database.url, "--postgres-schema", schema]);
  const onServers = async (...args: readonly string[]): Promise<string> =>
    succeeded(await runInProcess([...args, "--endpoints", endpoints, "--timeout", "60s"]));

  async function serve(args: readonly string[], options?: StartOptions): Promise<Running> {
    const listen = `127.0.0.1:${await reservePort()}`;
    // With a long lease, the same server keeps leading on a loaded machine.
    const own = ["serve", "postgres", "--listen", listen, "--postgres-lease", "60s"];
    return processes.start([...own, ...args], options);
  }

  beforeAll(async () => {
    directory = processes.directory();
    database = await PostgresServer.start({ hba: ["host all oracle 127.0.0.1/32 scram-sha-256"] });
    await database.sql(succeeded(await runInProcess(["serve", "postgres", "--print-schema"])));
    await database.sql(`
      create role oracle login password '${PASSWORD}';
      grant usage on schema tsoracle to oracle;
      grant select, update on tsoracle.head to oracle;
      grant select, insert, update, delete on tsoracle.items to oracle`);
    succeeded(await onStore("init"));
    writeFileSync(join(directory, "password"), `${PASSWORD}\n`);
    leader = await serve(
      ["--postgres-url", urlWith(PASSWORD), "--log", "debug", "--metrics-listen", "127.0.0.1:0"],
      { env: { TSORACLE_NO_METRICS: "false" } },
    );
    const first = await leader.leading();
    const login = { PGUSER: "oracle", PGDATABASE: "postgres" };
    standby = await serve(
      ["--require-data", "--postgres-password-file", join(directory, "password")],
      { env: { PGHOST: "127.0.0.1", PGPORT: `${database.port}`, ...login } },
    );
    endpoints = `${first},${await standby.serving()}`;
    await onServers("seq", "next", "invoices", "-n", "5", "--claim", "order-1");
    await until("the standby has seen a heartbeat", async () => {
      const { stdout } = await runInProcess(["status", "--endpoints", endpoints]);
      return stdout.includes("follower") || undefined;
    });
  });
  afterAll(async () => {
    await processes.end();
    await database.close();
  });

  test("status and the metrics show who serves, and the database", async () => {
    const { summary } = await until("both servers have checked the database", async () => {
      const { stdout } = await runInProcess(["status", "--json", "--endpoints", endpoints]);
      const report = JSON.parse(stdout);
      return report.nodes.every((node: { store?: object }) => node.store) ? report : undefined;
    });
    expect(summary).toContain(`${await leader.serving()} serves, 1 waits`);
    expect(await onServers("status")).toContain(database.address);
    await onServers("status", "--json");
    const { address } = await leader.logged("metrics");
    const metrics = await (await fetch(`http://${address}/metrics`)).text();
    expect(metrics).toContain(`tsoracle_store_member_up{member="${database.address}"} 1`);
    expect(metrics).toMatch(/^tsoracle_serving 1$/m);
    expect(metrics).not.toContain("s3cret");
  });

  test("doctor and seq list read while a server serves, and export refuses", async () => {
    expect(JSON.parse(succeeded(await onStore("doctor", "--json")))).toMatchObject({
      kind: "state in PostgreSQL",
      schema: "tsoracle",
      serving: await leader.serving(),
      sequences: 1,
      faults: [],
      members: [{ endpoint: database.address }],
    });
    expect(succeeded(await onStore("doctor"))).toMatch(/^ok: every record can be read/m);
    const env = { PGHOST: "127.0.0.1", PGPORT: `${database.port}`, PGUSER: "postgres" };
    const listed = await runInProcess(["seq", "list", "--postgres-url", "postgres://"], { env });
    expect(succeeded(listed)).toBe("invoices\t0\t5\n");
    expect(await onStore("export", join(directory, "early"))).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(`the server at ${await leader.serving()} is serving`),
    });
  });

  test("a backup is restored into another schema", async () => {
    const backup = join(directory, "backup");
    await onServers("backup", backup);
    expectUsageError(await asOwner("restored", "import", backup), ["--sequences", "--skip"]);
    for (const _ of [1, 2]) succeeded(await asOwner("restored", "import", backup, "--skip", "10"));
    expect(succeeded(await asOwner("restored", "seq", "list"))).toBe("invoices\t0\t15\n");
  });

  test("doctor names a damaged value, and recover does not accept it as complete", async () => {
    await database.sql("update restored.items set value = 'x' where key like '%invoices'");
    expect(await asOwner("restored", "doctor")).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/damaged: .*invoices/),
    });
    expectUsageError(await asOwner("restored", "recover", "--json", "--skip", "1"), ["damaged"]);
  });

  test("verify finds no violation", async () => {
    const args = ["verify", "--duration", "2s", "--endpoints", endpoints, "--timeout", "60s"];
    succeeded(await processes.run(args));
  });

  test("a wrong password is refused at the start, and is not shown", async () => {
    const ended = await (await serve(["--postgres-url", urlWith("wrong-s3cret")])).ended;
    expect(ended).toMatchObject({
      code: 2,
      stdout: "",
      stderr: expect.stringMatching(/^error: .*password.*oracle/m),
    });
    expect(ended.stderr).not.toContain("s3cret");
  });

  test("the standby takes over with a rotated password", async () => {
    succeeded(await leader.stop());
    await standby.leading();
    writeFileSync(join(directory, "password"), "second-s3cret");
    await database.sql("alter role oracle password 'second-s3cret'");
    await database.sql(
      "select pg_terminate_backend(pid, 60000) from pg_stat_activity where usename = 'oracle'",
    );
    expect(await onServers("seq", "next", "invoices")).toBe("5\n");
    succeeded(await standby.stop());
    await database.sql(`alter role oracle password '${PASSWORD}'`);
  });

  test("an exported state continues in another schema, with its claims", async () => {
    const exported = join(directory, "export");
    succeeded(await onStore("export", exported));
    expect(
      JSON.parse(
        succeeded(await asOwner("moved", "import", exported, "--nothing-is-missing", "--json")),
      ),
    ).toMatchObject({ schema: "moved", sequences: expect.any(Number) });
    expect(succeeded(await asOwner("moved", "import", exported, "--nothing-is-missing"))).toContain(
      "nothing was changed",
    );
    const flags = ["--postgres-url", database.url, "--postgres-schema", "moved"];
    endpoints = await (await serve(flags)).leading();
    expect(await onServers("seq", "next", "invoices", "-n", "5", "--claim", "order-1")).toMatch(
      /^0\n/,
    );
    expect(await onServers("seq", "next", "invoices")).toBe("6\n");
    expect(await asOwner("moved", "import", exported, "--nothing-is-missing")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("Nothing was changed"),
    });
  });

  test("a dump that is restored without loss is accepted with --nothing-is-missing", async () => {
    const sequences = succeeded(await onStore("seq", "list"));
    await database.restore(await database.dump("tsoracle"));
    const blocked = async (): Promise<unknown> =>
      JSON.parse((await onStore("doctor", "--json")).stdout).blocked;
    expect(await blocked()).toEqual(expect.any(String));
    expect(await onStore("doctor")).toMatchObject({
      code: 1,
      stdout: expect.not.stringMatching(/^ok/m),
    });
    succeeded(await onStore("recover", "--nothing-is-missing"));
    expect(await blocked()).toBeUndefined();
    succeeded(await onStore("doctor"));
    expect(succeeded(await onStore("seq", "list"))).toBe(sequences);
  });
});
