/** Callers and a consumer that wait for slow and failing archives, until all nodes lose power. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { type AppNode, defineMachine, table } from "../../../../src/app/index.ts";
import { type LogFields, silentLogger } from "../../../../src/lib/base/logger.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { restoreApplication } from "../../../../src/recovery/restore-application.ts";
import { DIRECTORY } from "../../../../src/testing/failover/node.ts";
import { FaultyDisk, systemError } from "../../../../src/testing/faulty-disk.ts";
import { TestCluster } from "../../../../src/testing/index.ts";
import { ARCHIVE, restore } from "../../../support/disk/archives.ts";
import { CORE, Volume } from "../../../support/life/deployment.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";

const IDS = [1, 2, 3];
const KEYS = ["a", "b", "tickets"] as const;

/** The feed is small, so that it drops changes which a stalled archive still needs. */
const createBooks = (key: string, versioning: object = {}) =>
  defineMachine({
    ...versioning,
    state: { rows: table<bigint, string>() },
    feed: { retentionBytes: 4_000 },
    commands: {
      issue({ rows }, text: string, tx) {
        const number = tx.nextNumber(key, { first: 1n });
        rows.set(number, text.padEnd(100));
        return number;
      },
    },
  });
const first = { a: createBooks("a"), b: createBooks("b") };
const migration = { version: 2, previous: first.a, migrate: () => undefined };
const second = { ...first, a: createBooks("a", migration) };
type Node = AppNode<typeof first>;

interface Disclosure {
  readonly key: (typeof KEYS)[number];
  readonly number: bigint;
  /** The row's text. `getSeq` has none. */
  readonly text?: string;
}

const step = fc.record({
  fault: fc.constantFrom("none", "slow", "fail", "fail", "kill", "partition", "migration"),
  id: fc.constantFrom(...IDS),
  calls: fc.array(fc.tuple(fc.constantFrom(...IDS), fc.constantFrom(...KEYS), fc.nat(300)), {
    minLength: 4,
    maxLength: 16,
  }),
  /** Further calls of each machine, which arrive together and overrun its feed. */
  burst: fc.constantFrom(0, 20, 20),
  afterMs: fc.constantFrom(50, 150, 300, 400, 2_000, 12_000),
});

const MARKS = {
  lost: "a restore lacks a call that has not finished waiting",
  failed: "a wait fails",
  sent: "a consumer has sent a change",
  rebuilt: "a consumer has sent a scan",
  slow: "a slow archive has no gap, although a burst has overrun the feed",
  failing: "callers wait for a failing disk, while a burst overruns the feed",
};
const reached = new Reached();

property(
  "after a power loss, a node's archive has all that the node disclosed after waiting for it",
  fc.property(
    fc.noBias(fc.nat()),
    fc.noBias(fc.array(step, { minLength: 2, maxLength: 5 })),
    fc.noBias(
      fc.record({
        concurrency: fc.constantFrom(1, 8),
        cutAfterMs: fc.nat(350),
        isOnlySlow: fc.constantFrom(false, false, true),
      }),
    ),
    async (seed, steps, { concurrency, cutAfterMs, isOnlySlow }) => {
      const prng = createPrng(seed);
      const volumes = new Map(IDS.map((id) => [id, new Volume()]));
      const volumeOf = (id: number) => volumes.get(id) ?? expect.fail(`no volume ${id}`);
      const gaps: unknown[] = [];
      const note = (fields: LogFields, message: string) => {
        if (/^archive/.test(`${fields["event"]}`)) gaps.push(message);
      };
      await using cluster = await TestCluster.start({
        machines: first,
        core: { ...CORE, snapshotEntries: 25 },
        seed,
        logger: { ...silentLogger, warn: note, error: note },
        archive: (id, onEnd) => ({
          disk: volumeOf(id).mount(onEnd),
          options: { directory: ARCHIVE },
        }),
      });
      const disclosed = new Map(IDS.map((id) => [id, [] as Disclosure[]]));
      const granted: Disclosure[] = [];
      const subscribed = new WeakSet<Node>();
      let release = first;
      let texts = 0;

      const subscribe = async (id: number) => {
        const node = await cluster.until(
          "a start",
          () => cluster.isRunning(id) && cluster.node(id),
        );
        if (subscribed.has(node)) return;
        subscribed.add(node);
        const send = (number: bigint, text: string, mark: string) => {
          disclosed.get(id)?.push({ key: "a", number, text: text.trim() });
          reached.note(mark);
        };
        node.consume(
          "a",
          "email",
          ({ writes: [write] }) => write?.type === "set" && send(write.key, write.row, MARKS.sent),
          {
            concurrency,
            waitForArchive: true,
            rebuild: async (scan) => {
              for await (const row of scan.entries("rows")) send(...row, MARKS.rebuilt);
            },
          },
        );
      };
      const call = async (id: number, key: Disclosure["key"], atMs: number) => {
        await cluster.pass(atMs);
        if (!cluster.isRunning(id)) return;
        const node = cluster.node(id);
        const text = `text ${++texts}`;
        const result =
          key === "tickets"
            ? { key, number: (await node.oracle.getSeq(key, 1)).start }
            : { key, number: await node.machines[key].issue(text), text };
        granted.push(result);
        await node.archived({ deadlineMs: prng.pick([300, 3_000, 3_000]) }).catch((error) => {
          if (error.code === "TSO_DEADLINE") reached.note(MARKS.failed);
          throw error;
        });
        disclosed.get(id)?.push(result);
      };

      for (const id of IDS) await subscribe(id);
      for (const id of IDS) await cluster.node(id).archived({ deadlineMs: 90_000 });
      for (const [at, drawn] of steps.entries()) {
        const { id, calls, afterMs } = drawn;
        const { fault, burst } = isOnlySlow ? { fault: "slow", burst: 20 } : drawn;
        const { disk } = volumeOf(id);
        disk.before = undefined;
        if (fault === "slow") disk.before = () => cluster.pass(prng.pick([1, 5, 40]));
        if (fault === "fail") {
          disk.before = ({ name, path }) => {
            if (name === "datasync" && prng.chance(0.5)) throw systemError("EIO", path);
          };
        }
        if (fault === "partition") cluster.partition(id, 3_000);
        for (const args of calls) call(...args).catch(() => undefined);
        for (let left = 2 * burst; left > 0; left--) {
          call(id, left % 2 ? "a" : "b", 100 + 20 * (left % 5)).catch(() => undefined);
          if (fault === "fail") reached.note(MARKS.failing);
        }
        if (fault === "kill") {
          await cluster.pass(prng.below(300));
          cluster.kill(id);
          cluster.restart(id);
          await subscribe(id);
        }
        for (const each of fault === "migration" && release === first ? IDS : []) {
          await cluster.deploy(each, second);
          await subscribe(each);
          if (each === 3) release = second;
        }
        await cluster.pass(at === steps.length - 1 ? cutAfterMs : afterMs);
      }
      // A node that waits must not be stopped by a healthy archive.
      if (isOnlySlow || prng.chance(0.25)) {
        for (const { disk } of volumes.values()) disk.before = undefined;
        await cluster.heal();
        for (const id of IDS) await cluster.node(id).archived({ deadlineMs: 90_000 });
      }
      for (const id of isOnlySlow ? IDS : []) {
        const { ranges, problem } = cluster.node(id).status().archive ?? {};
        expect([ranges?.length, problem, gaps], "a slow archive has no gap").toEqual([
          1,
          undefined,
          [],
        ]);
        reached.note(MARKS.slow);
      }

      const survivors = IDS.map((id) =>
        volumeOf(id).disk.powerCut(prng.chance(0.5) ? "drops" : prng),
      );
      const promised = IDS.map((id) => [...(disclosed.get(id) ?? [])]);
      const all = [...granted];
      for (const id of IDS) cluster.kill(id);
      expect(cluster.faults).toEqual([]);
      for (const [at, survivor] of survivors.entries()) {
        const disclosures = promised[at] ?? [];
        if (disclosures.length === 0) continue;
        const restored = await restore(survivor);
        const world = { disk: new FaultyDisk(), nowMs: cluster.date.getTime() };
        const since = { skip: 0, leaseTtlCeiling: 1_000, windowAhead: 400 };
        await restoreApplication(DIRECTORY, restored, since, world);
        const sequences = new Map(restored.tables.sequences());
        const isKept = ({ key, number, text }: Disclosure) =>
          number < (sequences.get(key)?.next ?? 0n) &&
          (text === undefined || `${restored.readTable(key, "rows").get(number)}`.trim() === text);
        expect(disclosures.filter((each) => !isKept(each))).toEqual([]);
        if (!all.every(isKept)) reached.note(MARKS.lost);
      }
    },
  ),
  { runs: 30, timeoutMs: 240_000, afterRuns: reached.require(30, Object.values(MARKS)) },
);
