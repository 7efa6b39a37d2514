/** Full, slow and failing logs, their status, and the mistakes of an operator in a recovery. */
import { describe, expect, test } from "vitest";
import type { HostLogOptions, LogBackend } from "../../../../src/backends/host-log/options.ts";
import {
  decodeRecord,
  encodeMarker,
  encodeRecord,
  formatWriter,
  isRecord,
} from "../../../../src/backends/host-log/record.ts";
import { decodeSnapshot } from "../../../../src/backends/host-log/snapshot-format.ts";
import { OracleMachine } from "../../../../src/index.ts";
import { type LogFields, silentLogger } from "../../../../src/lib/base/logger.ts";
import { encodeBackup } from "../../../../src/recovery/backup-file.ts";
import { findOutage } from "../../../../src/server/findings/outage.ts";
import fixture from "../../../fixtures/formats/host-log-recovered.json" with { type: "json" };
import { fromHex, toHex } from "../../../support/decoding.ts";
import { FaultyProcess } from "../../../support/host-log/faulty-process.ts";
import { Hosts } from "../../../support/host-log/hosts.ts";

async function issueTwo(hosts: Hosts, options: Partial<HostLogOptions> = {}) {
  const host = await hosts.start({ init: true, ...options });
  await host.log.lead();
  await hosts.pass(100);
  for (const order of "ab") expect(await host.issue(order)).toMatchObject({ type: "applied" });
  return host;
}

test("no trim has the bound 1, which some servers take to mean everything", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  const bounds: number[] = [];
  const trim = async (before: number) => bounds.push(before);
  await issueTwo(hosts, { backend: { ...hosts.backend, trim }, snapshotEntries: 2 });
  await hosts.pass(5_000);
  expect(bounds[0]).toBeGreaterThan(1);
});

test.each(["compact", "start"])("a full log is freed by %s", async (step) => {
  using hosts = new Hosts();
  const append = (bytes: Uint8Array) =>
    hosts.log.entries.length < 20 ? hosts.backend.append(bytes) : Promise.reject(new Error("full"));
  const backend = { ...hosts.backend, append };
  const { log } = await issueTwo(hosts, { backend });
  await hosts.write(..."0123456789".repeat(2));
  if (step === "compact") await log.compact();
  await log.close();
  expect((await hosts.start({ backend })).journal.texts).toHaveLength(22);
});

test("a read that is slow to open may take all of deadlineMs", async () => {
  using hosts = new Hosts();
  await (await issueTwo(hosts)).log.close();
  const backend: LogBackend = {
    ...hosts.backend,
    async *read(from, signal) {
      await hosts.pass(9_000);
      yield* hosts.backend.read(from, signal);
    },
  };
  expect((await hosts.start({ backend, deadlineMs: 120_000 })).journal.texts).toEqual(["a", "b"]);
});

test.each([
  ["append", "append()"],
  ["read", "read()"],
  ["saveSnapshot", "a snapshot"],
  ["trim", "trim()"],
] as const)("a failing %s is a problem until it works again", async (operation, name) => {
  using hosts = new Hosts();
  const backend = { ...hosts.backend };
  const { log } = await issueTwo(hosts, { backend, snapshotEntries: 5 });
  expect(log.status()).toMatchObject({ role: "leader", problems: [] });
  backend[operation] = () => {
    throw new Error("denied");
  };
  await hosts.pass(20_000);
  expect(log.status().problems).toContain(`${name} failed: denied`);
  Object.assign(backend, hosts.backend);
  await hosts.pass(40_000);
  expect(log.status()).toMatchObject({ role: "leader", problems: [] });
});

test("a snapshot that cannot be loaded is read again, and no other is saved until then", async () => {
  using hosts = new Hosts();
  const backend = { ...hosts.backend };
  const { log } = await issueTwo(hosts, { backend, snapshotEntries: 5 });
  let saves = 0;
  backend.saveSnapshot = (position, bytes) => {
    saves += 1;
    return hosts.backend.saveSnapshot(position, bytes);
  };
  backend.loadSnapshot = () => Promise.reject(new Error("denied"));
  await hosts.pass(70_000);
  expect(saves).toBe(1);
  expect(log.status().problems).toEqual(["a snapshot failed: denied"]);
  await expect(log.compact()).rejects.toThrow("denied");
  expect(saves).toBe(2);

  const { last } = hosts.log;
  backend.loadSnapshot = hosts.backend.loadSnapshot;
  await hosts.pass(45_000);
  expect(log.status().problems).toEqual([]);
  expect(hosts.log.entries[0]?.position).toBeGreaterThan(last);
});

test.each(["dropped", "damaged", "altered"])(
  "a snapshot that was %s is saved again",
  async (fate) => {
    using hosts = new Hosts();
    const backend = { ...hosts.backend };
    const { log } = await issueTwo(hosts, { backend });
    backend.saveSnapshot = async (position, bytes) => {
      if (fate === "damaged") await hosts.backend.saveSnapshot(position, bytes.subarray(1));
      if (fate === "altered") await hosts.backend.saveSnapshot(position, bytes.fill(7, 40, 44));
    };
    await expect(log.compact()).rejects.toThrow("loadSnapshot()");
    backend.saveSnapshot = hosts.backend.saveSnapshot;
    await hosts.pass(31_000);
    expect(log.status().problems).toEqual([]);
  },
);

test("reading a snapshot back takes a fraction of the CPU time of decoding it", async () => {
  using hosts = new Hosts();
  const backend = { ...hosts.backend };
  const { log, journal } = await issueTwo(hosts, { backend });
  const records = Array.from({ length: 20_000 }, () => Buffer.from("[]"));
  journal.capture = () => ({ chunks: () => records, release: () => undefined });
  const readCpuTime = () => {
    const { user, system } = process.cpuUsage();
    return user + system;
  };
  let loadedAt = 0;
  backend.loadSnapshot = () => {
    loadedAt = readCpuTime();
    return hosts.backend.loadSnapshot();
  };
  const readBacks: number[] = [];
  const decodings: number[] = [];
  // A garbage collection can add to any one sample.
  for (let sample = 0; sample < 5; sample++) {
    await log.compact();
    const compactedAt = readCpuTime();
    readBacks.push(compactedAt - loadedAt);
    decodeSnapshot((await hosts.backend.loadSnapshot()) ?? expect.fail());
    decodings.push(readCpuTime() - compactedAt);
  }
  expect(Math.min(...readBacks)).toBeLessThan(Math.min(...decodings) / 3);
});

test("a recovery from a file of `tsoracle backup` points to log.backup()", async () => {
  using hosts = new Hosts();
  const head = { exportedAtMs: 1, entry: 1, clusterId: "billing" };
  const parts: Uint8Array[] = [];
  for await (const part of encodeBackup(head, [])) parts.push(part);
  await expect(hosts.recover({ snapshot: Buffer.concat(parts) })).rejects.toThrow(
    /TSO_WRONG_FORMAT.*log\.backup\(\)/,
  );
});

test("a follower needs no connection to its leader, and no cluster has to form", async () => {
  using hosts = new Hosts();
  const { epoch } = (await issueTwo(hosts)).log.status();
  const log = (await hosts.start()).log.status();
  const facts = {
    serving: false,
    leaderEndpoint: undefined,
    oldestCommitMs: 0,
    disk: undefined,
    storeError: undefined,
  };
  expect(findOutage({ ...facts, role: "follower", epoch, log })).toBeUndefined();
  expect(
    findOutage({ ...facts, role: "unknown", epoch: undefined, log: { ...log, leader: undefined } }),
  ).toMatchObject({ code: "no-leader" });
});

test.each(["append", "saveSnapshot"] as const)(
  "a noticed loss is remembered although %s fails",
  async (operation) => {
    using hosts = new Hosts({ isConsecutive: true });
    const backend = { ...hosts.backend };
    const { log } = await issueTwo(hosts, { backend });
    backend[operation] = () => Promise.reject<never>(new Error("denied"));
    hosts.log.loseAfter(hosts.log.last - 1);
    await hosts.write("c", "d");
    await expect(log.done).rejects.toThrow("TSO_STORAGE");
    await expect(hosts.start()).rejects.toThrow("recoverHostLog");
  },
);

test("a noticed loss is remembered although the backend fails for a second", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  const backend = { ...hosts.backend };
  const { log } = await issueTwo(hosts, { backend });
  const fail = () => Promise.reject<never>(new Error("failing over"));
  Object.assign(backend, { append: fail, saveSnapshot: fail });
  hosts.log.loseAfter(hosts.log.last - 1);
  await hosts.write("c", "d");
  await hosts.pass(1_000);
  Object.assign(backend, hosts.backend);
  await expect(log.done).rejects.toThrow("TSO_STORAGE");
  await expect(hosts.start()).rejects.toThrow("recoverHostLog");
});

test.each(["after a page", "with its connection"] as const)(
  "an idle follower whose read ends %s notices a lost tail although nobody else appends",
  async (readEnds) => {
    using hosts = new Hosts({ isConsecutive: true });
    const leader = await issueTwo(hosts);
    const backend = new FaultyProcess(hosts);
    backend.readEnds = readEnds;
    const { log } = await hosts.start({ backend });
    await leader.log.close();
    await hosts.pass(100);
    hosts.log.loseAfter(hosts.log.last - 1);
    await expect(Promise.race([log.done, hosts.pass(1_000)])).rejects.toThrow("TSO_STORAGE");
  },
);

test("a follower that lags behind a trim and finds no snapshot stops alone", async () => {
  using hosts = new Hosts();
  const leader = await issueTwo(hosts);
  const process = new FaultyProcess(hosts);
  const follower = await hosts.start({ backend: process }, process);
  process.loadSnapshot = async () => undefined;
  process.pause(1_000);
  await hosts.pass(100);
  await leader.issue("c");
  await leader.log.compact();
  await expect(follower.log.done).rejects.toThrow("TSO_STORAGE");
  expect(await leader.issue("d")).toMatchObject({ type: "applied" });
  expect((await hosts.start()).journal.texts).toEqual([..."abcd"]);
});

describe.each([true, false])(
  "the log resumes just after a follower's entry (isConsecutive: %s)",
  (isConsecutive) => {
    /** The follower pauses after the numbers 0 and 1, and the leader then issues 2. */
    async function leaveFollowerBehind(hosts: Hosts) {
      // Each position is used, even if the backend does not promise that.
      hosts.backend = hosts.log.connect(isConsecutive);
      const options = { electionTimeoutMs: Infinity };
      const leader = await issueTwo(hosts, options);
      const process = new FaultyProcess(hosts);
      process.readEnds = "after a page";
      const follower = await hosts.start({ ...options, backend: process }, process);
      await leader.server.close();
      await hosts.pass(500);
      const pausedAt = hosts.log.last;
      process.pause(5_000);
      await hosts.pass(100);
      expect(await leader.issue("c")).toMatchObject({ type: "applied" });
      const takeOver = async () => {
        await hosts.pass(6_000);
        await follower.log.lead();
        await follower.issue("d");
        return follower.journal.lines.map(({ text, number }) => `${text}${number}`);
      };
      return { leader, pausedAt, takeOver };
    }

    test.each(["remain", "are gone"])(
      "a witness's snapshot hides no loss if earlier entries %s",
      async (earlier) => {
        using hosts = new Hosts({ isConsecutive: true });
        const { leader, pausedAt, takeOver } = await leaveFollowerBehind(hosts);
        hosts.log.loseAfter(0);
        await expect(leader.log.done).rejects.toThrow("TSO_STORAGE");
        expect(hosts.log.last, "the follower never reads the alarm").toBeLessThan(pausedAt);
        if (earlier === "are gone") hosts.log.entries = [];
        hosts.log.last = pausedAt;
        await hosts.write("another writer");
        await expect(takeOver()).rejects.toThrow("TSO_STORAGE");
      },
    );

    test.each([
      ["a trim", { hasSnapshot: true, keptThrough: 0 }],
      ["a trim that keeps older entries", { hasSnapshot: true, keptThrough: 1 }],
      ["retention without a snapshot", { hasSnapshot: false, keptThrough: 0 }],
    ])("the follower continues after %s", async (_, { hasSnapshot, keptThrough }) => {
      using hosts = new Hosts({ isConsecutive: true });
      const { leader, pausedAt, takeOver } = await leaveFollowerBehind(hosts);
      if (hasSnapshot) {
        const snapshot = await leader.log.backup();
        await hosts.backend.saveSnapshot(hosts.log.last, snapshot);
      }
      hosts.log.entries = hosts.log.entries.filter(
        ({ position }) => position <= keptThrough || position > pausedAt,
      );
      expect(await takeOver()).toEqual(["a0", "b1", "c2", "d3"]);
    });
  },
);

test("hostEntriesFrom must follow the surviving records, but not their late copies", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  const { log, issue } = await issueTwo(hosts);
  const kept = hosts.log.last;
  await Promise.all([hosts.write(..."cdefg"), issue("h")]);
  const snapshot = await log.backup();
  await log.close();
  await hosts.replaceStorage();
  const [survivor, , last] = hosts.log.entries
    .filter(({ position, bytes }) => position >= kept && isRecord(bytes))
    .map(({ bytes }) => decodeRecord(bytes));
  if (survivor === undefined || last === undefined) expect.fail("the leader wrote three records");
  hosts.log.loseAfter(kept);
  await hosts.write("i");
  await hosts.backend.append(encodeRecord(survivor));
  // A leader that had read none of the lost tail repeats its record in flight.
  await hosts.backend.append(encodeRecord({ ...last, seen: survivor.seen }));

  const options = { snapshot, sequences: { receipts: 3n } };
  await expect(hosts.recover({ ...options, hostEntriesFrom: kept })).rejects.toThrow(
    `from ${kept + 1} to`,
  );
  await hosts.recover({ ...options, hostEntriesFrom: kept + 1 });
  expect((await hosts.start()).journal.texts).toEqual([..."abcdefghi"]);
});

test("a recovery beside a running node is refused, and harms nobody", async () => {
  using hosts = new Hosts();
  const { log, issue } = await issueTwo(hosts);
  const options = { snapshot: await log.backup(), skip: 10 };
  await expect(hosts.recover(options)).rejects.toThrow("already has a snapshot");
  await hosts.replaceStorage();
  await expect(hosts.recover(options)).rejects.toThrow("TSO_LOCKED");
  expect(await issue("c")).toMatchObject({ type: "applied" });
});

test.each([
  [{}, 'the next values are { "receipts": 2 }'],
  [{ sequences: {} }, "specify allowUnlistedKeys"],
  [{ skip: 0 }, "would not be raised"],
  [{ sequences: { Receipts: 9n } }, "allowSimilarKeys"],
  [{ sequences: { receipts: 9 } }, "must be a bigint"],
  [{ sequence: { receipts: 9n } }, 'has no option "sequence" (did you mean sequences?)'],
  [{ skip: 5, oracle: new OracleMachine() }, "the OracleMachine in machine"],
  [{ skip: 5, oracle: undefined }, "the OracleMachine in machine"],
  [{ skip: 5, snapshot: "backup.bin" }, "the option snapshot"],
  [{ skip: 5, hostChannel: undefined }, "the same hostChannel"],
  [{ skip: 5 }, "hostEntriesFrom is undefined"],
  [{ skip: 5, hostEntriesFrom: 1e9 }, "hostEntriesFrom is 1000000000"],
])("a recovery with mistake %# is refused, and saves nothing", async (options: object, message) => {
  using hosts = new Hosts();
  const { log } = await issueTwo(hosts);
  const snapshot = await log.backup();
  await log.close();
  await hosts.replaceStorage();
  hosts.log.loseAfter(0);
  await hosts.write("c");
  await expect(hosts.recover({ snapshot, ...options })).rejects.toThrow(message);
  expect(await hosts.backend.loadSnapshot()).toBeUndefined();
});

test("a list that is too low lowers nothing, and the old snapshots are then refused", async () => {
  using hosts = new Hosts();
  await (await issueTwo(hosts)).log.close();
  const old = hosts.backend;
  const options = {
    snapshot: await hosts.replaceStorage(),
    sequences: { receipts: 1n },
    allowUnlistedKeys: true,
  };
  await expect(hosts.recover({ ...options, allowUnlistedKeys: false })).rejects.toThrow("too low");
  expect((await hosts.recover(options)).sequences).toEqual({ receipts: 2n });
  await expect(hosts.start({ backend: old })).rejects.toThrow("has sealed the log");

  await (await issueTwo(hosts, { init: false })).log.close();
  await hosts.replaceStorage();
  await expect(hosts.recover(options)).rejects.toThrow("Use a newer snapshot");
});

test("the frozen snapshot of a recovery is read, and its seal is written identically", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  expect(toHex(encodeMarker("seal", formatWriter(fixture.generation, fixture.writer)))).toBe(
    fixture.seal,
  );
  hosts.log.last = fixture.position - 1;
  await hosts.backend.saveSnapshot(
    await hosts.backend.append(fromHex(fixture.seal)),
    fromHex(fixture.snapshot),
  );
  const { log, journal } = await issueTwo(hosts, { init: false });
  expect(journal.lines.map(({ number }) => number)).toEqual([0, 7, 8]);
  expect((log.status().epoch ?? 0n) >> 64n).toBe(BigInt(fixture.generation));
});

describe("two starts with one node ID", () => {
  function watchWarnings() {
    const events: unknown[] = [];
    const warn = ({ event }: LogFields) => events.push(event);
    return { events, options: { node: 7, logger: { ...silentLogger, warn } } };
  }

  test("are reported by the one that does not lead, until the other stops", async () => {
    using hosts = new Hosts();
    const { events, options } = watchWarnings();
    const first = await issueTwo(hosts, options);
    const second = await hosts.start(options);
    await hosts.pass(30_000);
    const [leader, other] =
      first.log.status().role === "leader" ? [first, second] : [second, first];
    expect(other.log.status().problems).toEqual([expect.stringContaining("node ID 7")]);
    expect(events).toEqual(["host-log-duplicate-node"]);
    const advice = findOutage(other.server.readings())?.advice;
    expect(advice).toContain("node ID");
    expect(advice).not.toContain("advertise");

    await leader.log.close();
    await hosts.pass(30_000);
    expect(other.log.status()).toMatchObject({ role: "leader", problems: [] });
  });

  test("are not reported after a restart, even if its replay is slow", async () => {
    using hosts = new Hosts();
    const { events, options } = watchWarnings();
    const first = await issueTwo(hosts, options);
    await hosts.pass(60_000);
    await first.log.close();
    const backend: LogBackend = {
      ...hosts.backend,
      async *read(from, signal) {
        for await (const entry of hosts.backend.read(from, signal)) {
          await hosts.pass(200);
          yield entry;
        }
      },
    };
    const { log } = await hosts.start({ ...options, backend, deadlineMs: 120_000 });
    await hosts.pass(30_000);
    expect(log.status()).toMatchObject({ role: "leader", problems: [] });
    expect(events).toEqual([]);
  });

  test("are not reported if a restart overlaps briefly", async () => {
    using hosts = new Hosts();
    const { events, options } = watchWarnings();
    const first = await issueTwo(hosts, options);
    await hosts.start(options);
    await hosts.pass(500);
    await first.log.close();
    await hosts.pass(30_000);
    expect(events).toEqual([]);
  });
});
