/** The adoption of a log with history, and the mistakes of a backend or an operator. */
import { describe, expect, test } from "vitest";
import type { HostLogOptions, LogBackend } from "../../../../src/backends/host-log/options.ts";
import { decodeRecord, encodeRecord } from "../../../../src/backends/host-log/record.ts";
import type { Entry } from "../../../../src/backends/host-log/replica.ts";
import { channel } from "../../../../src/envelope/channel.ts";
import fixture from "../../../fixtures/formats/host-log.json" with { type: "json" };
import { fromHex, toHex } from "../../../support/decoding.ts";
import { FaultyProcess } from "../../../support/host-log/faulty-process.ts";
import { Hosts, Journal } from "../../../support/host-log/hosts.ts";
import { LossyLog } from "../../../support/host-log/lossy-log.ts";

const toText = (bytes: Uint8Array) => Buffer.from(Buffer.from(bytes).toString());

function editPages(backend: LogBackend, edit: (page: readonly Entry[]) => unknown): LogBackend {
  return {
    ...backend,
    async *read(from, signal) {
      for await (const page of backend.read(from, signal)) yield edit(page) as Entry[];
    },
  };
}

async function startLeader(hosts: Hosts, options: Partial<HostLogOptions> = {}) {
  const host = await hosts.start({ init: true, ...options });
  await hosts.pass(100);
  expect(await host.issue("first")).toMatchObject({ type: "applied" });
  return host;
}

describe.each([true, false])("with consecutive positions: %s", (isConsecutive) => {
  test("hosts adopt a log from different old snapshots, while its writers continue", async () => {
    using hosts = new Hosts({ isConsecutive });
    const positions = [await hosts.write("a", "b"), await hosts.write("c")];
    await hosts.backend.trim(Math.min(...positions));
    const position = await hosts.write("d");
    const started = await Promise.all(
      positions.map((position, at) => {
        const journal = new Journal();
        journal.lines = [..."abc".slice(0, 2 + at)].map((text) => ({ text }));
        return hosts.start({ init: { position } }, { journal });
      }),
    );
    await hosts.pass(100);
    await Promise.all(started.map((host) => host.issue("invoice")));
    await hosts.write("e");
    for (const { log, journal } of [...started, await hosts.start()]) {
      await log.barrier();
      expect(journal.texts).toEqual([..."abcd", "invoice", "e"]);
      expect(journal.lines[3]?.position).toBe(position);
      expect(journal.lines.slice(3)).toEqual(started[0]?.journal.lines.slice(3));
    }
  });

  test("a log whose history is trimmed is not adopted without the state of that history", async () => {
    using hosts = new Hosts({ isConsecutive });
    const position = await hosts.write("a");
    await hosts.backend.trim(await hosts.write("b", "c"));
    for (const init of [true, { position }]) {
      await expect(hosts.start({ init })).rejects.toThrow(/TSO_STORAGE.*set init.position/);
    }
  });

  test("entries that the log's own retention has dropped stop a node", async () => {
    using hosts = new Hosts({ isConsecutive });
    await (await startLeader(hosts)).log.close();
    await hosts.backend.trim(await hosts.write("later"));
    await expect(hosts.start()).rejects.toThrow("has no data");
    await expect(hosts.start({ init: true })).rejects.toThrow("may be missing");
  });

  test("a barrier waits for the entries after a snapshot that its follower restores", async () => {
    using hosts = new Hosts({ isConsecutive });
    const leader = await startLeader(hosts);
    const process = new FaultyProcess(hosts);
    const follower = await hosts.start({ backend: process });
    process.holdReads(500);
    await hosts.pass(100);
    await leader.issue("in the snapshot");
    await leader.log.compact();
    await leader.issue("after the snapshot");
    await follower.log.barrier();
    expect(follower.journal.texts).toEqual(["first", "in the snapshot", "after the snapshot"]);
  });

  test("a node whose snapshot is lost refuses to start, even with init", async () => {
    using hosts = new Hosts({ isConsecutive });
    await (await startLeader(hosts)).log.compact();
    const backend = { ...hosts.backend, loadSnapshot: async () => undefined };
    await expect(hosts.start({ backend, init: true })).rejects.toThrow("TSO_STORAGE");
  });

  test("a node whose snapshot is lost refuses to start, even with init at the end of the log", async () => {
    using hosts = new Hosts({ isConsecutive });
    await (await startLeader(hosts)).log.close();
    const position = await hosts.write("a", "b", "c");
    const backend = { ...hosts.backend, loadSnapshot: async () => undefined };
    await expect(hosts.start({ backend, init: { position } })).rejects.toThrow(
      /TSO_STORAGE.*has already run on this log/,
    );
  });

  test("a history that takes longer to search than a deadline is adopted", async () => {
    using hosts = new Hosts({ isConsecutive });
    const position = await hosts.write(..."abcdefghijklmnopqrstuvwxyz");
    const backend: LogBackend = {
      ...hosts.backend,
      async *read(from, signal) {
        await hosts.pass(200);
        for await (const page of hosts.backend.read(from, signal)) yield page.slice(0, 2);
      },
    };
    const { journal } = await hosts.start({ backend, init: { position }, deadlineMs: 1_000 });
    expect(journal.texts).toEqual([]);
  });

  test.each([
    ["refuses a command that was accepted", ["none", "b"]],
    ["accepts a command that was refused", ["b", "none"]],
    ["refuses another command of one entry", ["a", "b"]],
  ] as const)("a release that %s starts only after a snapshot", async (_, [before, after]) => {
    using hosts = new Hosts({ isConsecutive });
    const old = await hosts.start({ init: true }, { journal: new Journal(before) });
    await hosts.pass(100);
    await Promise.all(["a", "b", "c"].map(old.issue));
    await hosts.pass(1_500);
    await expect(hosts.start({}, { journal: new Journal(after) })).rejects.toThrow(
      /TSO_STORAGE.*has changed a check/,
    );
    await old.log.compact();
    const { journal } = await hosts.start({}, { journal: new Journal(after) });
    expect(journal.lines).toEqual(old.journal.lines);
  });

  test("a log that was recreated or replaced is refused", async () => {
    using hosts = new Hosts({ isConsecutive });
    await (await startLeader(hosts)).log.compact();
    const other = new Hosts({ isConsecutive });
    const backend = { ...other.backend, loadSnapshot: hosts.backend.loadSnapshot };
    await expect(hosts.start({ backend })).rejects.toThrow(/TSO_STORAGE.*own entry/);
    expect(other.log.entries).toEqual([]);
    await other.write(..."abcdefghijklmnopqrstuvwxyz");
    await expect(hosts.start({ backend })).rejects.toThrow("TSO_STORAGE");
  });

  test("a node that misses an entry in the middle stops", async () => {
    using hosts = new Hosts({ isConsecutive });
    await startLeader(hosts);
    const isShown = ({ bytes }: Entry) => String(bytes) !== "hidden";
    const follower = await hosts.start({
      backend: editPages(hosts.backend, (page) => page.filter(isShown)),
    });
    await hosts.write("hidden");
    await expect(Promise.race([follower.log.done, hosts.pass(10_000)])).rejects.toThrow(
      "TSO_STORAGE",
    );
  });
});

test.each<[string, (backend: LogBackend) => Partial<LogBackend>, string]>([
  [
    "stores entries as text",
    ({ append }) => ({ append: (bytes) => append(toText(bytes)) }),
    "not text",
  ],
  [
    "stores snapshots as text",
    ({ saveSnapshot }) => ({ saveSnapshot: (at, bytes) => saveSnapshot(at, toText(bytes)) }),
    "the exact bytes",
  ],
  [
    "keeps one snapshot",
    ({ saveSnapshot }) => ({ saveSnapshot: (_, bytes) => saveSnapshot(1, bytes) }),
    "under its position",
  ],
  [
    "returns positions as strings",
    (backend) =>
      editPages(backend, (page) => page.map((each) => ({ ...each, position: `${each.position}` }))),
    "must be a number",
  ],
  [
    "yields single entries",
    (backend) => editPages(backend, ([first]) => first),
    "must yield arrays",
  ],
  ["reads nothing", (backend) => editPages(backend, () => []), "not read back within 10000 ms"],
  [
    "cannot append",
    () => ({ append: () => Promise.reject(new Error("no permission")) }),
    "append() failed: no permission",
  ],
])("a backend that %s fails at every first start", async (_, spoil, message) => {
  using hosts = new Hosts({ isConsecutive: true });
  const backend = { ...hosts.backend, ...spoil(hosts.backend) };
  for (let attempt = 0; attempt < 2; attempt++) {
    await expect(hosts.start({ backend, init: true, hostChannel: undefined })).rejects.toThrow(
      message,
    );
  }
});

test.each([
  [{ init: "false" }, "must be true, false or { position }"],
  [{ init: { position: undefined } }, "init.position"],
  [{ hostChannel: "oracle" }, "your own hand-written machine"],
  [{ hostChannel: "ledgr" }, "your own hand-written machine"],
  [{ electionTimeoutMs: 3 }, "from 300"],
  [{ backend: {} }, "without append()"],
])("the options %j are refused", async (options, message) => {
  using hosts = new Hosts();
  await expect(hosts.start(options as HostLogOptions)).rejects.toThrow(message);
});

test("a proposal without a channel, or for an unknown one, is not appended", async () => {
  using hosts = new Hosts();
  const { log } = await startLeader(hosts);
  await expect(log.propose(Buffer.from("order"))).rejects.toThrow("propose on a channel");
  expect(await channel(log, "typo").propose(Buffer.from("order"))).toMatchObject({
    reason: "channel-unknown",
  });
});

describe("concurrent first starts with one storage for snapshots", () => {
  /** Like a table with a primary key, the storage keeps the first snapshot at each position. */
  function createStorage(hosts: Hosts) {
    const stored = new Map<number, Uint8Array>();
    const ignored: number[] = [];
    const operations: Pick<LogBackend, "saveSnapshot" | "loadSnapshot"> = {
      async saveSnapshot(position, bytes) {
        await hosts.pass(10);
        if (!stored.has(position)) stored.set(position, bytes);
        else if (position > 0) ignored.push(position);
      },
      loadSnapshot: async () => stored.get(Math.max(...stored.keys())),
    };
    return { operations, ignored };
  }

  test("are refused for a second log", async () => {
    using hosts = new Hosts({ isConsecutive: true });
    const { operations } = createStorage(hosts);
    const starts = [hosts.backend, new LossyLog(() => 1).connect(true)].map((log) =>
      hosts.start({ init: true, backend: { ...log, ...operations } }),
    );
    const reason = { code: "TSO_INVALID_OPTION", message: expect.stringContaining("own storage") };
    expect(await Promise.allSettled(starts)).toMatchObject([
      { status: "fulfilled" },
      { status: "rejected", reason },
    ]);
  });

  test.each([
    ["at one position", 0, 2],
    ["at different positions", 2, 0],
  ])("succeed for one log, whose nodes save different bytes %s", async (_, apartMs, collisions) => {
    using hosts = new Hosts({ isConsecutive: true });
    const { operations, ignored } = createStorage(hosts);
    const backend: LogBackend = {
      ...hosts.backend,
      ...operations,
      async *read(from, signal) {
        await hosts.pass(1);
        yield* hosts.backend.read(from, signal);
      },
    };
    const starts = [0, 1, 2].map(async (at) => {
      const journal = new Journal();
      journal.lines = [{ text: `host ${at}` }];
      await hosts.pass(at * apartMs);
      await hosts.write("of another writer");
      return hosts.start({ init: true, backend }, { journal });
    });
    await Promise.all(starts);
    expect(ignored).toHaveLength(collisions);
  });
});

test("no entry exceeds maxEntryBytes", async () => {
  using hosts = new Hosts();
  const sizes: number[] = [];
  const append = (bytes: Uint8Array) =>
    hosts.backend.append(bytes).finally(() => sizes.push(bytes.length));
  const { issue } = await startLeader(hosts, {
    backend: { ...hosts.backend, append },
    maxEntryBytes: 1_024,
  });
  const outcomes = await Promise.all(
    [700, 300, 300, 300, 800].map((length) => issue("x".repeat(length))),
  );
  expect(outcomes).toMatchObject([...Array(4).fill({ type: "applied" }), { reason: "too-large" }]);
  expect(Math.max(...sizes)).toBeLessThanOrEqual(1_024);
});

test("a follower that cannot read does not depose a healthy leader", async () => {
  using hosts = new Hosts();
  const leader = await startLeader(hosts);
  const { fence } = leader.oracle.state;
  let isBlind = false;
  await hosts.start({ backend: editPages(hosts.backend, (page) => (isBlind ? [] : page)) });
  isBlind = true;
  await hosts.pass(30_000);
  expect(await leader.log.confirm(fence)).toBe(true);
});

test("the frozen entries and snapshot are read, and entries are written identically", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  for (const hex of fixture.entries) {
    expect(toHex(encodeRecord(decodeRecord(fromHex(hex))))).toBe(hex);
    await hosts.backend.append(fromHex(hex));
  }
  await hosts.backend.saveSnapshot(1, fromHex(fixture.snapshot));
  const { journal, oracle } = await hosts.start();
  expect(journal.lines).toMatchObject([
    { text: "a", number: 0 },
    { text: "b", number: 1 },
  ]);
  expect(oracle.state.sequence("receipts")?.next).toBe(2n);
});

test("a leader that closes appends a record after its last commands, and waits a second at most", async () => {
  using hosts = new Hosts();
  const { log } = await startLeader(hosts);
  const { last } = hosts.log;
  await log.close();
  expect(hosts.log.last).toBe(last + 1);

  let isSilent = false;
  const append: LogBackend["append"] = (bytes) =>
    isSilent ? new Promise(() => undefined) : hosts.backend.append(bytes);
  const next = await hosts.start({ backend: { ...hosts.backend, append } });
  await next.log.lead();
  await hosts.pass(100);
  expect(await next.issue("second")).toMatchObject({ type: "applied" });
  isSilent = true;
  const beganAt = hosts.timers.now();
  await next.log.close();
  expect(hosts.timers.now() - beganAt).toBe(1_000);
});
