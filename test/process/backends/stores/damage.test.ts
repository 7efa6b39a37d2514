/** Checksums on a real etcd and PostgreSQL: alongside the previous release, and after damage. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { ItemKeys } from "../../../../src/backends/stores/shared/items.ts";
import { OracleClient } from "../../../../src/client/index.ts";
import { runInProcess } from "../../../support/in-process.ts";
import { reservePort } from "../../../support/processes/ports.ts";
import {
  linkLogClients,
  runInstead,
  unpackReleasedBuild,
} from "../../../support/processes/released-build.ts";
import {
  Processes,
  type Running,
  type StartOptions,
} from "../../../support/processes/server-process.ts";
import { isMissing } from "../../../support/tools.ts";
import { type Database, startEtcd, startPostgres } from "./databases.ts";

const processes = new Processes();
afterEach(() => processes.end());

async function connect(server: Running): Promise<OracleClient> {
  return OracleClient.connect([await server.leading()], { deadlineMs: 60_000 });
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

    const run = (name: string, ...args: readonly string[]) =>
      runInProcess([...args, ...database.flagsOf(name)]);

    async function serve(name: string, options?: StartOptions): Promise<Running> {
      const listen = ["--listen", `127.0.0.1:${await reservePort()}`];
      return processes.start(["serve", kind, ...listen, ...database.flagsOf(name)], options);
    }

    test("this release and the previous one take over from each other", async () => {
      const released = unpackReleasedBuild(processes.directory());
      linkLogClients(released);
      const previous = { wrapper: runInstead(released) };
      await run("mixed", "init");
      let leader = await serve("mixed");
      const leases: bigint[] = [];
      for (const [turn, next] of [previous, undefined, undefined].entries()) {
        await using client = await connect(leader);
        const standby = turn < 2 ? await serve("mixed", next) : undefined;
        expect((await client.getSeq("plain")).start).toBe(BigInt(turn));
        for (let order = 0; order <= turn; order++) {
          const block = await client.getSeq("claimed", 1, { claim: `order-${order}` });
          expect(block.start).toBe(BigInt(order));
        }
        for (const id of leases) await client.renewLease(id);
        leases.push((await client.acquireLease(`job-${turn}`, { ttlMs: 240_000 })).id);
        await leader.stop();
        leader = standby ?? leader;
      }
      expect(await run("mixed", "doctor")).toMatchObject({ code: 0 });
    });

    test("damage stops a start, until a recovery with a list replaces it", async () => {
      await run("damaged", "init");
      const first = await serve("damaged");
      await using before = await connect(first);
      await before.getSeq("invoices", 1, { claim: "kept" });
      await before.getSeq("invoices", 40, { claim: "lost" });
      const { id } = await before.acquireLease("job", { ttlMs: 240_000 });
      const timestamp = await before.getTs();
      await first.stop();

      async function expectRefusal(key: string): Promise<void> {
        const { code, stderr } = await (await serve("damaged")).ended;
        expect(code).not.toBe(0);
        expect(stderr).toMatch(new RegExp(`${key}.* is damaged.*tsoracle recover --sequences`));
      }
      await database.damage("damaged", "seq/invoices", -1);
      await expectRefusal("seq/invoices");
      await database.damage("damaged", `lease/${id}`, -4);
      await database.damage("damaged", `${new ItemKeys("").claim("invoices", "lost")}`, -4);
      await database.damage("damaged", "head", 12);
      await expectRefusal("head");

      const list = join(processes.directory(), "next.csv");
      const recover = (row: string) => {
        writeFileSync(list, `key,next\n${row}\n`);
        return run("damaged", "recover", "--sequences", list);
      };
      expect(await run("damaged", "recover", "--skip", "9")).toMatchObject({ code: 2 });
      const unlisted = await recover("other,5");
      expect(unlisted).toMatchObject({ code: 2, stderr: expect.stringContaining('"invoices"') });
      const recovered = await recover("invoices,41");
      expect(recovered.code, recovered.stderr).toBe(0);
      expect(await run("damaged", "doctor")).toMatchObject({ code: 0 });

      await using after = await connect(await serve("damaged"));
      expect((await after.getSeq("invoices")).start).toBe(41n);
      expect((await after.getSeq("invoices", 1, { claim: "kept" })).start).toBe(0n);
      expect(await after.getTs()).toBeGreaterThan(timestamp);
    });
  });
}
