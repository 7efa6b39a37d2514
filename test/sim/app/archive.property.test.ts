/** The option `archive` under failures, compared with a history of what the callers saw. */
import fc from "fast-check";
import { expect } from "vitest";
import { findLostFile, listBases, listRanges } from "../../../src/app/archive/bases.ts";
import { defineMachine, type Machine, type Transaction, table } from "../../../src/app/index.ts";
import { createPrng, type Prng } from "../../../src/base/prng.ts";
import { DAY_MS } from "../../../src/format.ts";
import { formatCursor } from "../../../src/machine/feed.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import {
  ARCHIVE,
  copyArchive,
  listChanges,
  listPaths,
  restore,
} from "../../support/disk/archives.ts";
import { property } from "../../support/property.ts";

const KEEP_MS = 150_000;
/** The node checks all files once a minute. */
const NOTICE_MS = 61_000;
const ARCHIVER = 1;
const CALLER = 2;
const KEYS = 4;

const state = {
  log: table<number, bigint>(),
  rows: table<number, number>(),
  texts: table<number, string>(),
};

function defineVersion(version: number, feed?: { retentionBytes: number }): Machine {
  return defineMachine({
    state,
    ...(feed && { feed }),
    ...(version > 1 && {
      version,
      previous: defineVersion(version - 1, feed),
      migrate: ({ log }: { log: { set(key: number, row: bigint): void } }) => log.set(-version, 0n),
    }),
    commands: {
      put({ log, rows, texts }, { id, bytes }: { id: number; bytes: number }, tx: Transaction) {
        const number = tx.nextNumber("shared", { first: 1n });
        log.set(id, number);
        rows.set(id % KEYS, id);
        rows.delete((id + 1) % KEYS);
        texts.set(0, "x".repeat(bytes));
        return { number, timestamp: tx.timestamp, nowMs: tx.now.getTime() };
      },
    },
  });
}

/** Only `a` declares a feed, and only it migrates. */
function createRelease(version: number, hasThird: boolean): Record<string, Machine> {
  const a = defineVersion(version, { retentionBytes: 4_000 });
  return { a, b: defineVersion(1), ...(hasThird && { c: defineVersion(1) }) };
}

/** A command, or a migration with the negated version as its ID. It happened within its times. */
interface Event {
  readonly id: number;
  readonly machine: string;
  readonly fromMs: number;
  readonly throughMs: number;
  readonly number: bigint;
  readonly timestamp?: bigint;
}

const FAILURES = [
  "none",
  "kill",
  "kill in a write",
  "kill another",
  "partition",
  "migrate",
  "add a machine",
  "fill",
  "free",
  "remove",
  "truncate",
  "age",
] as const;

class Run {
  readonly #prng: Prng;
  readonly #history: Event[] = [];
  readonly #cluster: TestCluster<Record<string, Machine>>;
  readonly #volume: { disk: FaultyDisk };
  /** The times that were reported since a file was last damaged. */
  #promised: number[] = [];
  #nextId = 0;
  #version = 1;
  #hasThird = false;

  constructor(
    cluster: TestCluster<Record<string, Machine>>,
    volume: { disk: FaultyDisk },
    seed: number,
  ) {
    this.#cluster = cluster;
    this.#volume = volume;
    this.#prng = createPrng(seed);
  }

  get #nowMs(): number {
    return this.#cluster.date.getTime();
  }

  /** Calls one or two machines concurrently. A call that fails makes the property fail. */
  async call(): Promise<void> {
    const names = this.#hasThird ? ["a", "b", "c"] : ["a", "b"];
    const machines = new Set([this.#pick(names), this.#pick(names)]);
    const calls = [...machines].map(async (machine) => {
      const input = { id: this.#nextId++, bytes: this.#prng.pick([10, 10, 900, 6_000]) };
      const put = Object(this.#cluster.node(CALLER).machines[machine]).put;
      const { number, timestamp, nowMs } = await put(input);
      const times = { fromMs: nowMs, throughMs: this.#nowMs };
      this.#history.push({ id: input.id, machine, number, timestamp, ...times });
    });
    await Promise.all(calls);
    await this.#cluster.pass(this.#prng.pick([3, 60, 300]));
  }

  async inject(failure: (typeof FAILURES)[number]): Promise<void> {
    const cluster = this.#cluster;
    const { disk } = this.#volume;
    if (failure === "kill") this.#killArchiver();
    if (failure === "kill another") cluster.kill(3);
    if (failure === "partition") cluster.partition(ARCHIVER, 2_500);
    if (failure === "age") await cluster.skip(this.#prng.pick([0.4, 1.1]) * KEEP_MS);
    if (failure === "free") disk.capacityBytes = Number.POSITIVE_INFINITY;
    if (failure === "migrate") await this.#deploy(this.#version + 1, this.#hasThird);
    if (failure === "add a machine") await this.#deploy(this.#version, true);
    if (failure === "remove" || failure === "truncate") await this.#damage(failure);
    if (failure === "fill") {
      disk.capacityBytes = 2 ** 40;
      disk.capacityBytes -= (await disk.freeBytes(ARCHIVE)) - this.#prng.below(3_000);
    }
    if (failure === "kill in a write") {
      let writes = this.#prng.below(12);
      disk.before = ({ name }) => {
        if (!/^(read|list)/.test(name) && writes-- === 0) this.#killArchiver();
      };
    }
    for (let count = 0; count < 3; count++) await this.call();
    disk.before = undefined;
    await cluster.heal();
  }

  /** Restores points of the reported ranges, and checks that no earlier promise was withdrawn. */
  async check(): Promise<void> {
    const { ranges = [] } = this.#cluster.node(ARCHIVER).status().archive ?? {};
    const keptFromMs = this.#nowMs - KEEP_MS;
    const disk = await copyArchive(this.#volume.disk);
    const { bases } = await listBases(disk, ARCHIVE);
    const complete = [];
    for (const base of bases) {
      if ((await findLostFile(disk, ARCHIVE, base)) === undefined) complete.push(base);
    }
    const stored = listRanges(complete);
    if (this.#promised.length > 0) expect(stored, "the newest restore").not.toEqual([]);
    for (const ms of this.#promised.filter((each) => each > keptFromMs)) {
      expect(stored.some(({ fromMs, throughMs }) => fromMs <= ms && ms <= throughMs)).toBe(true);
    }
    const archivedMs = ranges.at(-1)?.through.getTime() ?? 0;
    for (const { from, through } of ranges) {
      const ends = [from.getTime(), through.getTime()];
      const isInside = (ms: number) => ms >= from.getTime() && ms <= through.getTime();
      const inner = this.#history.flatMap(({ fromMs }) => [fromMs - 1, fromMs]).filter(isInside);
      this.#promised.push(...ends);
      for (const ms of [this.#pick(ends), this.#pick([...ends, ...inner])]) {
        this.#compare(await restore(disk, new Date(ms)), archivedMs, {
          isBefore: (event) => event.throughMs < ms,
          isAfter: (event) => event.fromMs > ms,
        });
      }
    }
    const serials = complete.map(({ serial }) => serial);
    const changes = await listChanges(disk, serials);
    if (changes.length === 0) return;
    const { cursor, item } = this.#pick(changes);
    const first = this.#history.find(({ id, timestamp }) =>
      item.type === "command" ? timestamp === item.timestamp : id === -item.version,
    );
    if (first === undefined) expect.fail("the archive has a change that no caller made");
    this.#compare(await restore(disk, formatCursor(cursor)), archivedMs, {
      isBefore: (event) => event.throughMs < first.fromMs,
      isAfter: (event) => event === first || (first.id >= 0 && event.fromMs > first.throughMs),
    });
  }

  async checkRepair(): Promise<void> {
    this.#volume.disk.capacityBytes = Number.POSITIVE_INFINITY;
    await this.call();
    const endMs = this.#nowMs;
    await this.#cluster.until("the archive is current", () => {
      const { archive } = this.#cluster.node(ARCHIVER).status();
      return archive?.problem === undefined && Number(archive?.ranges.at(-1)?.through) > endMs;
    });
    await this.check();
    const restored = await restore(this.#volume.disk.powerCut());
    this.#compare(restored, endMs, { isBefore: () => true, isAfter: () => false });
    expect(restored.tables.sequence("shared")?.next).toBe(BigInt(this.#nextId + 1));
    expect(this.#cluster.faults).toEqual([]);
  }

  /** An event that was in flight at the point may be on either side of it. */
  #compare(
    { readTable, tables }: Awaited<ReturnType<typeof restore>>,
    archivedMs: number,
    { isBefore, isAfter }: Record<"isBefore" | "isAfter", (event: Event) => boolean>,
  ): void {
    const included = this.#history.filter(
      (event) =>
        !isAfter(event) && (isBefore(event) || readTable(event.machine, "log").has(event.id)),
    );
    for (const name of ["a", "b", "c"]) {
      const events = included.filter(({ machine }) => machine === name);
      const rows = new Map<number, number>();
      for (const { id } of events.filter(({ id }) => id >= 0)) {
        rows.set(id % KEYS, id);
        rows.delete((id + 1) % KEYS);
      }
      expect(readTable(name, "log")).toEqual(new Map(events.map((each) => [each.id, each.number])));
      expect(readTable(name, "rows")).toEqual(rows);
    }
    const lastMs = Math.max(...included.map(({ fromMs }) => fromMs));
    const skipped = this.#history.filter(
      (each) => each.throughMs < lastMs && !included.includes(each),
    );
    expect(skipped, "all machines stop at one point").toEqual([]);
    const archived = this.#history.filter(({ throughMs }) => throughMs < archivedMs);
    const next = tables.sequence("shared")?.next ?? 1n;
    expect([...archived, ...included].filter(({ number }) => number >= next)).toEqual([]);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#prng.below(items.length)] ?? expect.fail("nothing to pick");
  }

  #killArchiver(): void {
    const { disk } = this.#volume;
    this.#volume.disk = this.#prng.chance(0.3) ? disk.kill() : disk.powerCut(this.#prng);
    this.#volume.disk.capacityBytes = disk.capacityBytes;
    this.#cluster.kill(ARCHIVER);
  }

  async #deploy(version: number, hasThird: boolean): Promise<void> {
    const cluster = this.#cluster;
    const fromMs = this.#nowMs;
    // If the archiver is not the last, it sees the migration happen.
    for (const id of this.#prng.chance(0.7) ? [1, 2, 3] : [3, 2, 1]) {
      if (id === ARCHIVER) this.#killArchiver();
      await cluster.deploy(id, createRelease(version, hasThird));
      await cluster.pass(1_500);
    }
    const { machines } = cluster.node(CALLER).parts.application;
    await cluster.until("the release is active", () =>
      [...machines].every(
        ([name, { machine }]) => machine.state.active.version === (name === "a" ? version : 1),
      ),
    );
    if (version > this.#version) {
      this.#history.push({
        id: -version,
        machine: "a",
        number: 0n,
        fromMs,
        throughMs: this.#nowMs,
      });
    }
    this.#version = version;
    this.#hasThird = hasThird;
    await cluster.pass(2);
  }

  async #damage(kind: "remove" | "truncate"): Promise<void> {
    const { disk } = this.#volume;
    const paths = await listPaths(disk);
    if (paths.length === 0) return;
    const path = this.#pick(paths);
    const { length } = await disk.read(path);
    if (kind === "remove") await disk.remove(path);
    else disk.truncate(path, this.#prng.below(Math.max(1, length)));
    this.#promised = [];
    if (this.#prng.chance(0.5)) await this.call();
    await this.#cluster.skip(NOTICE_MS);
    await this.#cluster.pass(3_000);
  }
}

property(
  "every point in the reported range restores the state at that point",
  fc.asyncProperty(
    fc.nat(9_999),
    fc.noBias(fc.array(fc.constantFrom(...FAILURES), { minLength: 6, maxLength: 12 })),
    async (seed, failures) => {
      const volume = { disk: new FaultyDisk() };
      const options = { directory: ARCHIVE, keepDays: KEEP_MS / DAY_MS };
      await using cluster = await TestCluster.start({
        machines: createRelease(1, false),
        seed,
        deadlineMs: 60_000,
        archive: (id) => ({ disk: volume.disk, ...(id === ARCHIVER && { options }) }),
      });
      const run = new Run(cluster, volume, seed);
      for (const failure of failures) {
        await run.inject(failure);
        await run.check();
      }
      await run.checkRepair();
    },
  ),
  { runs: 24, timeoutMs: 180_000 },
);
