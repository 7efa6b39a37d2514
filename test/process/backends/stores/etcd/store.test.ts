/**
 * What a real etcd may do to a server: a full quota, tokens that expire, compaction, few rights.
 */

import { execFile as callExecFile, execFileSync } from "node:child_process";
import { promisify } from "node:util";
import { afterEach, describe, expect, test } from "vitest";
import {
  type EtcdStore,
  type EtcdStoreOptions,
  etcdStore,
} from "../../../../../src/backends/stores/etcd/index.ts";
import type { ConsensusDriver, Submitted } from "../../../../../src/oracle/driver.ts";
import { storeDriver } from "../../../../../src/oracle/drivers/store.ts";
import type { OracleCommand } from "../../../../../src/oracle/rules/command.ts";
import { DriverFixture, NOW } from "../../../../../src/testing/conformance/driver-fixture.ts";
import { EtcdCluster, type EtcdClusterOptions } from "../../../../support/etcd/etcd-cluster.ts";
import { locatePem, readPem } from "../../../../support/tls-fixtures.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

describe.skipIf(isMissing("etcd", "etcdctl"))("a store on etcd", () => {
  const closing: (() => Promise<void>)[] = [];
  afterEach(async () => {
    for (const close of closing.splice(0).reverse()) await close();
  });

  async function startEtcd(options: EtcdClusterOptions): Promise<EtcdCluster> {
    const etcd = await EtcdCluster.start(options);
    closing.push(() => etcd.close());
    return etcd;
  }

  interface Opened {
    readonly store: EtcdStore;
    readonly driver: ConsensusDriver;
    readonly fixture: DriverFixture;
  }

  function open(etcd: EtcdCluster, options: Partial<EtcdStoreOptions> = {}): Opened {
    const { endpoints } = etcd;
    const store = etcdStore({
      endpoints,
      advertise: "127.0.0.1:1",
      leaseSeconds: 2,
      create: true,
      ...options,
    });
    const driver = storeDriver(store);
    const fixture = new DriverFixture({ driver });
    closing.push(() => fixture.end());
    return { store, driver, fixture };
  }

  test("a full quota refuses numbers, and none is lost", async () => {
    const etcd = await startEtcd({ members: 1, flags: ["--quota-backend-bytes", "20000000"] });
    const { driver, fixture } = open(etcd);
    await fixture.takeOver();
    const key = "k".repeat(100);
    // 60 KiB a commit
    const groups = Array.from({ length: 400 }, (_, each) => [{ key: `${key}${each}`, count: 1 }]);
    let granted = 0n;
    const refusals: string[] = [];
    while (refusals.length < 5) {
      const submitted = await driver.submit({ type: "sequence", groups });
      expect(submitted.type, "an outcome is known").not.toBe("unknown");
      if (submitted.type === "applied") granted += 1n;
      else refusals.push(submitted.type === "not-applied" ? (submitted.detail ?? "") : "");
    }
    expect(refusals.join("\n")).toContain("database space exceeded");
    expect(granted).toBeGreaterThan(10n);

    const [endpoint = ""] = etcd.endpoints;
    // else room may be made only after `defrag` has looked for it
    etcdctl(endpoint, "compact", "--physical", revisionOf(endpoint));
    etcdctl(endpoint, "defrag");
    etcdctl(endpoint, "alarm", "disarm");
    expect(await fixture.grant(`${key}0`, 1)).toEqual([granted]);
  });

  test("members are reached over TLS at their addresses", async () => {
    const flags = [
      ...["--cert-file", locatePem("server.pem"), "--key-file", locatePem("server.key")],
      ...["--client-cert-auth", "--trusted-ca-file", locatePem("authority.pem")],
    ];
    const etcd = await startEtcd({ members: 1, flags, isSecure: true });
    const tls = {
      ca: readPem("authority.pem"),
      cert: readPem("client.pem"),
      key: readPem("client.key"),
    };
    const { fixture } = open(etcd, { tls });
    await fixture.takeOver();
    expect(await fixture.grant("orders", 5)).toEqual([0n]);
  });

  test("an expired token is replaced", async () => {
    const etcd = await startEtcd({ members: 1, flags: ["--auth-token-ttl", "1"] });
    const [endpoint = ""] = etcd.endpoints;
    etcdctl(endpoint, "user", "add", "root:root");
    etcdctl(endpoint, "role", "add", "oracle");
    etcdctl(endpoint, "role", "grant-permission", "oracle", "--prefix=true", "readwrite", "/o/");
    etcdctl(endpoint, "user", "add", "oracle:secret");
    etcdctl(endpoint, "user", "grant-role", "oracle", "oracle");
    etcdctl(endpoint, "auth", "enable");
    const login = { prefix: "/o", user: "oracle" };
    await expect(open(etcd, { ...login, password: "wrong" }).store.check()).rejects.toMatchObject({
      code: "TSO_INVALID_OPTION",
    });
    const { store, fixture } = open(etcd, { ...login, password: "secret" });
    await store.check();
    await fixture.takeOver();
    for (let block = 0n; block < 3n; block++) {
      expect(await fixture.grant("a", 1)).toEqual([block]);
      await new Promise((resolve) => setTimeout(resolve, 2_500)); // longer than the token's life
    }
  });

  test("history that is compacted while the state is read does no harm", async () => {
    const etcd = await startEtcd({ members: 1 });
    const [endpoint = ""] = etcd.endpoints;
    const first = open(etcd);
    await first.fixture.takeOver();
    const keys = Array.from({ length: 5_000 }, (_, each) => `key ${each}`);
    for (let at = 0; at < keys.length; at += 100) {
      const group = keys.slice(at, at + 100).map((key) => ({ key, count: 1 }));
      await first.driver.submit({ type: "sequence", groups: [group] });
    }
    const compacting = (async () => {
      for (let round = 0; round < 20; round++) {
        await execFile(...command(endpoint, ["put", "/else/where", "x"]));
        await execFile(...command(endpoint, ["compact", revisionOf(endpoint)]));
      }
    })();
    await first.store.resign();
    const second = open(etcd, { create: false });
    await until("the state is read", async () => {
      const epoch = await second.fixture.leaderEpoch();
      await second.driver.confirm(epoch, { view: true });
      await second.fixture.unsubscribe();
      return second.driver.view().sequenceCount === keys.length || undefined;
    });
    await compacting;
  });

  test("sessions and their answers are kept, and dropped, many in one commit", async () => {
    const etcd = await startEtcd({ members: 1 });
    const first = open(etcd);
    const epoch = await first.fixture.takeOver();
    const settings = { maxClaims: 1_000, retentionMs: 0, maxSessions: 1_000 };
    await first.driver.submit({ type: "claim-settings", epoch, now: NOW, settings });
    const ids = Array.from({ length: 200 }, (_, at) => at + 1);
    const all = (command: (id: number) => OracleCommand): Promise<readonly Submitted[]> =>
      Promise.all(ids.map((id) => first.driver.submit(command(id))));
    await all(() => ({ type: "session-open", epoch, now: NOW }));
    const blocks = [{ key: "a", count: 1 }];
    for (const serial of [1, 2, 3]) {
      await all((id) => {
        const request = { type: "session", blocks, id, serial, done: serial - 1 } as const;
        return { type: "claim-blocks", requests: [request] };
      });
    }
    for (const id of [1, 20]) await first.driver.submit({ type: "session-close", epoch, id });
    await first.store.resign();

    const second = open(etcd, { create: false });
    await second.fixture.takeOver();
    const { claims } = second.driver.view();
    expect(claims).toMatchObject({ sessionsOpened: 200, sessionCount: 198, answerCount: 198 });
    expect([claims?.session(1), claims?.session(2)?.done]).toEqual([undefined, 2]);
    expect(claims?.answer(200, 3)).toEqual(first.driver.view().claims?.answer(200, 3));
  });

  test("a command that is too large for etcd fails permanently, and grants nothing", async () => {
    const { driver, fixture } = open(await startEtcd({ members: 1 }));
    const epoch = await fixture.takeOver();
    const settings = { maxClaims: 100_000, retentionMs: 0, maxSessions: 0 };
    await driver.submit({ type: "claim-settings", epoch, now: NOW, settings });
    const blocks = Array.from({ length: 128 }, (_, at) => ({ key: `key ${at}`, count: 1 }));
    const requests = Array.from(
      { length: 64 },
      (_, at) => ({ type: "claim", blocks, name: `${at}`.padEnd(200, "x") }) as const,
    );
    expect(await driver.submit({ type: "claim-blocks", epoch, now: NOW, requests })).toMatchObject({
      type: "not-applied",
      reason: "too-large",
    });
    expect(await fixture.grant("key 0", 1)).toEqual([0n]);
  });

  test("a write by another client stops the server", async () => {
    const etcd = await startEtcd({ members: 1 });
    const [endpoint = ""] = etcd.endpoints;
    const { driver, fixture } = open(etcd);
    await fixture.takeOver();
    etcdctl(endpoint, "put", "/tsoracle/head", "x");
    const submitted = await driver.submit({
      type: "sequence",
      groups: [[{ key: "a", count: 1 }]],
    });
    expect(submitted.type).toBe("unknown");
    await expect(fixture.events().next()).rejects.toMatchObject({ code: "TSO_WRONG_FORMAT" });
  });
});

const execFile = promisify(callExecFile);

function command(endpoint: string, args: readonly string[]) {
  const env = { ...process.env, ETCDCTL_API: "3" };
  return ["etcdctl", ["--endpoints", endpoint, ...args], { env, encoding: "utf8" }] as const;
}

function etcdctl(endpoint: string, ...args: readonly string[]): string {
  return execFileSync(...command(endpoint, args));
}

function revisionOf(endpoint: string): string {
  const [status] = JSON.parse(etcdctl(endpoint, "endpoint", "status", "-w", "json"));
  return String(status.Status.header.revision);
}
