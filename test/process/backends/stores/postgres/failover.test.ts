/** Servers on a primary with a real streaming replica, which is promoted with or without loss. */
import { describe, expect } from "vitest";
import { PostgresServer, urlOf } from "../../../../support/postgres/postgres-server.ts";
import { type Scene, test } from "../../../../support/postgres/scene.ts";
import { PatientCallers } from "../../../../support/stores/patient-callers.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

const isSkipped = isMissing("postgres");
const LOSSLESS = { losslessFailover: true };

async function startPair(scene: Scene, { isSynchronous = false } = {}) {
  const primary = await scene.add(PostgresServer.start());
  const replica = await scene.add(primary.replica({ isSynchronous }));
  return { primary, replica, url: urlOf([primary, replica]) };
}

describe.skipIf(isSkipped).concurrent("a failover without loss", () => {
  test.for([
    ["a switchover", "stop"],
    ["a crash with a synchronous replica", "crash"],
  ] as const)("%s continues by itself under load", async ([, end], { scene }) => {
    const isSynchronous = end === "crash";
    const { primary, replica, url } = await startPair(scene, { isSynchronous });
    const servers = [await scene.serve(url), await scene.serve(url)];
    const callers = await scene.add(new PatientCallers(servers.map(({ address }) => address)));
    const progress = async (): Promise<void> => {
      const goal = callers.granted + 50;
      await until("numbers are granted", () => callers.granted >= goal || undefined);
    };
    await progress();
    await primary[end]();
    await replica.promote();
    await progress();
    await callers.check();

    // The leader has vouched for the new primary, so a server that saw nothing of it leads too.
    for (const server of servers) await server.close();
    expect(await (await scene.serve(url)).take()).toEqual([0]);
  });

  test("that no leader has witnessed needs the operator's word", async ({ scene }) => {
    const { primary, replica, url } = await startPair(scene);
    const first = await scene.serve(url);
    await first.take(3);
    await first.close();
    await primary.stop();
    await replica.promote();

    const next = await scene.expectBlocked(url);
    await scene.recover(url, {});
    expect(await next.take()).toEqual([3]);
  });

  test("with losslessFailover, a new server leads, and the one on the old primary stops granting", async ({
    scene,
  }) => {
    const { primary, replica } = await startPair(scene, { isSynchronous: true });
    // With its long lease, it still believes that it leads.
    const old = await scene.serve(primary.url, { ...LOSSLESS, leaseSeconds: 60 });
    await old.take(3);
    const before = await old.client.getTs();
    await replica.promote();

    const next = await scene.serve(replica.url, LOSSLESS);
    expect(await next.take()).toEqual([3]);
    expect(await next.client.getTs()).toBeGreaterThan(before);
    await old.expectNoGrants();
    await primary.set("synchronous_standby_names", ""); // lets its last commit end
  });
});

describe.skipIf(isSkipped).concurrent("a failover to a replica that lagged", () => {
  /** Grants 0 to 2, which the replica receives, and 3 to 5, which it does not. */
  async function grantWithLag(scene: Scene, options = {}) {
    const { primary, replica, url } = await startPair(scene);
    const leader = await scene.serve(url, options);
    await leader.take(3);
    await replica.catchUp(primary);
    await replica.stop();
    expect(await leader.take(3)).toEqual([3, 4, 5]);
    const failOver = async (): Promise<void> => {
      await primary.crash();
      await replica.start();
      await replica.promote();
    };
    return { leader, url, failOver, timestamp: await leader.client.getTs() };
  }

  test("stops a surviving leader, which blocks even servers with losslessFailover", async ({
    scene,
  }) => {
    const { leader, url, failOver, timestamp } = await grantWithLag(scene, LOSSLESS);
    await failOver();
    await leader.expectStopped();

    const next = await scene.expectBlocked(url, LOSSLESS);
    await scene.recover(url, { next: 6 });
    expect(await next.take()).toEqual([6]);
    expect(await next.client.getTs()).toBeGreaterThan(timestamp);
  });

  test("blocks servers that have never seen the lost state", async ({ scene }) => {
    const { leader, url, failOver, timestamp } = await grantWithLag(scene);
    await leader.close();
    await failOver();

    const [next] = await Promise.all([scene.expectBlocked(url), scene.expectBlocked(url)]);
    await scene.recover(url, { next: 6 });
    expect(await next.take()).toEqual([6]);
    expect(await next.client.getTs()).toBeGreaterThan(timestamp);
  });
});

describe.skipIf(isSkipped).concurrent("a wait for the synchronous replica", () => {
  test.for(["pg_cancel_backend", "pg_terminate_backend"])(
    "that %s ends is not reported as committed",
    async (end, { scene }) => {
      const { primary, replica } = await startPair(scene, { isSynchronous: true });
      await primary.set("client_min_messages", "error"); // would hide the warning of a cancel
      const server = await scene.serve(primary.url, { leaseSeconds: 60 });
      await server.take(3);
      await replica.stop();

      let isAnswered = false;
      const call = server.take().finally(() => {
        isAnswered = true;
      });
      const endWaits = `select ${end}(pid) from pg_stat_activity where wait_event = 'SyncRep'`;
      // Several, because a heartbeat may be ahead of the commit, and each copy waits anew.
      for (let ended = 0; ended < 8 && !isAnswered; ended++) await primary.untilRow(endWaits);
      expect(isAnswered).toBe(false);

      await replica.start();
      expect([...(await call), ...(await server.take())]).toEqual([3, 4]);
    },
  );
});
