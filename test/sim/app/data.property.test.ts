/**
 * Indexes, scans and the feed in the application simulation. Each start of a node declares other
 * indexes and another retention.
 */
import * as fc from "fast-check";
import { expect } from "vitest";
import {
  type AppNode,
  defineMachine,
  type IndexDeclarations,
  type ReadonlyState,
  type State,
  type Transaction,
  table,
} from "../../../src/app/index.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { findProblem, listSpecs } from "../../../src/machine/tables/catalog.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { Builds, kind, node, Run, step } from "../../support/app-run.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

type Item = { readonly group?: number | null; readonly code: number; readonly padding?: string };
type Write = readonly [key: number, row: Item | undefined];
type Indexes = Readonly<
  Record<string, { readonly fields: readonly ("group" | "code")[]; readonly unique?: boolean }>
>;

const INDEXES: readonly [Indexes, ...Indexes[]] = [
  {},
  { a: { fields: ["group"] } },
  { a: { fields: ["group", "code"] }, b: { fields: ["code"] } },
  { a: { fields: ["group"] }, b: { fields: ["code"], unique: true } },
  { b: { fields: ["code", "group"], unique: true } },
];
/** Each of these declares the codes unique, under another name. */
const RENAMED: readonly [Indexes, ...Indexes[]] = [
  { b: { fields: ["code"], unique: true } },
  { c: { fields: ["code"], unique: true } },
  { a: { fields: ["group"] }, d: { fields: ["code"], unique: true } },
];
/** The rows that no step writes are large, so that each index build pauses partway through. */
const FIRST_ROWS = [0, 1, 2.5, 3, 4.5, 5.5, 7, 9, 11].map(
  (key): Write => [
    key,
    { group: 1, code: key, padding: Number.isInteger(key) ? "" : "x".repeat(87_000) },
  ],
);

/** `summary` has the number of the last command, and the items as that command left them. */
const state = {
  items: table<number, Item>().indexed<IndexDeclarations<Item>>({}),
  summary: table<"last", { readonly number: bigint; readonly items: string }>(),
};
type Tables = State<typeof state>;

const formatItems = (rows: Iterable<[number, Item]>): string =>
  [...rows]
    .sort(([a], [b]) => a - b)
    .map(([key, { group, code }]) => `${key}:${group}/${code}`)
    .join(" ");

/** Compares an index with one that is rebuilt from the table, without the library's ordering. */
function checkIndex(
  { items }: ReadonlyState<typeof state>,
  [name, { fields, unique }]: [string, Indexes[string]],
): void {
  const found = items.index(name).keys();
  const rebuilt = items
    .entries()
    .filter(([, row]) => fields.every((field) => typeof row[field] === "number"))
    .map(([key, row]) => ({
      key,
      rank: fields.reduce((sum, field) => sum * 1e5 + Number(row[field]), 0),
    }))
    .sort((a, b) => a.rank - b.rank || a.key - b.key);
  expect(found, `the index on ${fields} equals its table`).toEqual(rebuilt.map(({ key }) => key));
  if (unique) {
    expect(new Set(rebuilt.map(({ rank }) => rank)).size, "a unique index has no duplicates").toBe(
      found.length,
    );
  }
}

/** Adds the machine `stock` to each release of the ledger. */
class StockBuilds extends Builds {
  readonly violations: unknown[] = [];
  readonly #prng;
  readonly #retentions: readonly [number, ...number[]];
  readonly #keepsUnique: boolean;

  constructor(seed: number, retentions: readonly [number, ...number[]], keepsUnique: boolean) {
    super();
    this.#keepsUnique = keepsUnique;
    this.#prng = createPrng(seed);
    this.#retentions = retentions;
  }

  override of(release: number) {
    return () => {
      const previous = defineMachine(this.#pickOptions());
      const migrate = ({ items, summary }: Tables) => {
        for (const key of items.keys().filter(Number.isInteger)) {
          if (key % 4 === 3) items.delete(key);
          else items.set(key, { group: key % 2, code: 100 + key });
        }
        summary.set("last", {
          number: summary.get("last")?.number ?? 0n,
          items: formatItems(items.entries()),
        });
      };
      const stock =
        release < 2
          ? previous
          : defineMachine({ ...this.#pickOptions(), version: 2, previous, migrate });
      return { ...super.of(release)(), stock };
    };
  }

  /** Records an error as a violation, unless it has one of the `expected` codes. */
  tolerate(error: unknown, ...expected: string[]): void {
    if (!expected.includes(Object(error).code)) this.violations.push(error);
  }

  audit(...parameters: Parameters<typeof checkIndex>): void {
    try {
      checkIndex(...parameters);
    } catch (error) {
      this.tolerate(error, "TSO_NOT_ACTIVE");
    }
  }

  /** Checks the rules that also concern the indexes that the node's release does not declare. */
  auditCatalog(node: Pick<AppNode, "parts" | "status">): void {
    const { catalog, tables } = findMachine(node).state;
    const { indexes } = catalog;
    try {
      for (const { id, name } of listSpecs(indexes)) {
        if (findProblem(indexes, id) === undefined) continue;
        expect(node.status().problems.join(), "every node reports a failure").toContain(
          `items.${name} of machine stock cannot be built`,
        );
        if (indexes.some((each) => each.id === id && each.build?.problem === undefined)) continue;
        expect(tables.get(id)?.size ?? 0, "a failed build holds no rows").toBe(0);
      }
      if (!this.#keepsUnique) return;
      const isEnforced = indexes.some(({ isUnique, build }) => isUnique && build === undefined);
      expect(isEnforced, "uniqueness does not lapse").toBe(true);
    } catch (error) {
      this.tolerate(error);
    }
  }

  #pickOptions() {
    const indexes = this.#prng.pick(this.#keepsUnique ? RENAMED : INDEXES);
    const retentionBytes = this.#prng.pick(this.#retentions);
    const write = (
      tables: Tables,
      input: { writes: readonly Write[]; ending?: "audit" | "refuse" | "return" },
      tx: Transaction,
    ) => {
      const { items, summary } = tables;
      for (const [key, row] of input.writes) {
        if (row === undefined) items.delete(key);
        else items.set(key, row);
      }
      summary.set("last", { number: tx.nextNumber("stock"), items: formatItems(items.entries()) });
      if (input.ending === "refuse") tx.refuse("as ordered");
      if (input.ending === "audit") {
        for (const each of Object.entries(indexes)) this.audit(tables, each);
      }
    };
    const indexed: typeof state = { ...state, items: state.items.indexed(indexes) };
    return {
      state: indexed,
      commands: { write },
      feed: retentionBytes > 0 ? { retentionBytes } : undefined,
    };
  }
}

type Node = AppNode<ReturnType<ReturnType<StockBuilds["of"]>>>;

function findMachine(node: Pick<AppNode, "parts">) {
  return node.parts.application.machines.get("stock")?.machine ?? expect.unreachable();
}

const listIndexes = (node: Node) =>
  Object.entries(findMachine(node).definition.state["items"]?.indexes as Indexes);

/** Keeps a copy of the items, and compares it with the summary after the scan and each change. */
class Consumer {
  items = new Map<number, Item>();
  cursor: string | undefined;
  #number = 0n;

  async follow(node: Node, signal: AbortSignal, pause: () => Promise<void>): Promise<void> {
    if (this.cursor === undefined) await this.#scan(node, pause);
    if (this.cursor === undefined || findMachine(node).definition.feed === undefined) return;
    for await (const { cursor, writes, numbers } of node.changes("stock", {
      after: this.cursor,
      signal,
    })) {
      expect(numbers, "the feed has each command once").toEqual([
        { key: "stock", start: ++this.#number, count: 1 },
      ]);
      let expected: string | undefined;
      for (const write of writes) {
        if (write.table === "summary") expected = write.type === "set" ? write.row.items : "";
        else if (write.type === "set") this.items.set(write.key, write.row);
        else this.items.delete(write.key);
      }
      expect(formatItems(this.items), "a scan plus the feed equals the table").toBe(expected);
      this.cursor = cursor;
    }
  }

  async #scan(node: Node, pause: () => Promise<void>): Promise<void> {
    const scan = await node.scan("stock");
    this.items = new Map();
    for await (const [key, row] of scan.entries("items")) {
      this.items.set(key, row);
      await pause();
    }
    for await (const [, { number, items }] of scan.entries("summary")) {
      expect(formatItems(this.items), "a scan shows one state").toBe(items);
      this.#number = number;
    }
    this.cursor = scan.cursor;
  }
}

const item = fc.record(
  { group: fc.constantFrom(0, 1, 2, null), code: fc.nat(20) },
  { requiredKeys: ["code"], noNullPrototype: true },
);
const stockStep = fc.oneof(
  { weight: 20, arbitrary: step },
  kind(16, "write", {
    node,
    writes: fc.array(fc.tuple(fc.nat(11), fc.option(item, { nil: undefined })), { maxLength: 4 }),
    ending: fc.constantFrom("return", "return", "audit", "audit", "refuse"),
    ms: fc.constantFrom(0, 10, 100),
  }),
  kind(4, "redeploy", { node, failure: fc.constantFrom(undefined, "kill@2", "delay@2") }),
  kind(1, "migrate", { node }),
);
const UNAVAILABLE = ["TSO_NOT_ACTIVE", "TSO_NO_LEADER", "TSO_DEADLINE", "TSO_CLOSED"];

const reached = new Reached();
const afterRuns = reached.require(20, ["kill", "partition", "garble", "app/before-part"]);

property(
  "every index equals its table, and so does a scan plus the feed after its cursor",
  fc.property(
    // A smaller case has other timings and releases, so shrinking rarely keeps a failure.
    fc.noShrink(
      fc.noBias(
        fc.record({
          seed: fc.nat(999),
          steps: fc.array(stockStep, { minLength: 40, maxLength: 60 }),
          keepsFeed: fc.boolean(),
          keepsUnique: fc.constantFrom(false, false, true),
        }),
      ),
    ),
    async ({ seed, steps, keepsFeed, keepsUnique }) => {
      const builds = new StockBuilds(
        seed,
        keepsFeed ? [60_000, 80_000] : [0, 0, 1_024, 2_000],
        keepsUnique,
      );
      await using cluster = await TestCluster.start({
        machines: builds.of(0),
        seed,
        linkDelayMs: seed % 2 === 0 ? 0 : 10, // With a delay, rounds overlap.
        core: { snapshotEntries: 20 },
        deadlineMs: 4_000,
      });
      const run = new Run(cluster, builds);
      const listRunning = () =>
        cluster.ids.filter((id) => cluster.isRunning(id)).map((id) => cluster.node(id));
      await cluster.node(1).machines.stock.write({ writes: FIRST_ROWS });

      const watched = new WeakSet<Node>();
      /** Queries each index of each node after every change. */
      const watchIndexes = () => {
        for (const node of listRunning().filter((each) => !watched.has(each))) {
          watched.add(node);
          node
            .waitFor(() => builds.auditCatalog(node), { deadlineMs: 1_000_000 })
            .catch((error) => builds.tolerate(error, "TSO_CLOSED"));
          for (const index of listIndexes(node)) {
            node
              .waitFor(({ stock }) => builds.audit(stock, index), { deadlineMs: 1_000_000 })
              .catch((error) => builds.tolerate(error, "TSO_CLOSED"));
          }
        }
      };
      const consumer = new Consumer();
      const prng = createPrng(seed);
      let isConsuming = true;
      const consume = async () => {
        for (; isConsuming; await cluster.pass(prng.pick([1, 1, 500]))) {
          const id = prng.pick([1, 2, 3, 4]);
          const abort = new AbortController();
          if (!cluster.isRunning(id)) continue;
          void cluster.pass(300).then(() => abort.abort());
          const node = cluster.node(id);
          const following = consumer.follow(node, abort.signal, () => cluster.pass(15));
          // The timers of a killed node never fire, so an iteration on it may never end.
          await Promise.race([following, node.done.catch(() => undefined)]).catch((error) => {
            // "A scan and the feed miss no change": a feed fails if it cannot continue without a
            // gap.
            const mayBeLost = !keepsFeed || /migration/.test(error.message);
            if (error.code === "TSO_CURSOR_LOST" && mayBeLost) consumer.cursor = undefined;
            else builds.tolerate(error, ...UNAVAILABLE);
          });
        }
      };
      void consume();
      using _ = {
        [Symbol.dispose]: () => {
          isConsuming = false;
        },
      };

      for (const each of steps) {
        watchIndexes();
        if (each.type === "write") {
          const { writes, ending, ms } = each;
          listRunning()
            [each.node % 3]?.machines.stock.write({ writes, ending })
            .catch((error) =>
              builds.tolerate(error, ...UNAVAILABLE, "TSO_COMMAND_REFUSED", "TSO_OUTCOME_UNKNOWN"),
            );
          await cluster.pass(ms);
        } else if (each.type === "redeploy") {
          const id = cluster.ids[each.node] ?? cluster.leader ?? 1;
          await cluster.deploy(id, builds.of(run.releases.get(id) ?? 0));
          if (each.failure) cluster.arm("leader", `app/before-part=${each.failure}`);
          watchIndexes();
          await cluster.pass(900);
        } else if (each.type === "migrate") {
          await run.heal();
          for (const node of [0, 1, 2]) await run.take({ type: "upgrade", node, by: 2 });
        } else if (each.type !== "remove") {
          await run.take(each);
        }
      }

      for (const fault of run.faults) reached.note(fault);
      await run.heal();
      watchIndexes();
      // A node that is still joining has not declared anything yet.
      for (const each of listRunning()) await each.read(() => true, { deadlineMs: 100_000 });
      await cluster.pass(4_000);
      // Distinct codes let the builds of unique indexes finish.
      const writes = Array.from(
        { length: 12 },
        (_, key): Write => [key, { group: 0, code: 200 + key }],
      );
      await cluster.node(1).machines.stock.write({ writes }, { deadlineMs: 100_000 });
      await cluster.until("every build has ended", () =>
        findMachine(cluster.node(1)).state.catalog.indexes.every(({ build }) => !build),
      );
      await cluster.pass(2_500);
      expect([...builds.violations, ...cluster.faults]).toEqual([]);
      expect(new Set(await cluster.states()).size, "all replicas are equal").toBe(1);

      const { catalog, tables } = findMachine(cluster.node(1)).state;
      const declared = listRunning().map((each) => findMachine(each).activeDefinition);
      const ids = new Set(declared.flatMap(({ indexes }) => indexes.map(({ id }) => id)));
      // The feed of a version that is not active yet must have the commands of its rollout.
      const feeds = listRunning()
        .map(findMachine)
        .map(({ activeDefinition, definition }) => activeDefinition.feed ?? definition.feed);
      const retention = Math.max(...feeds.map((feed) => feed?.retentionBytes ?? 0));
      const names = [...tables.keys()].filter((name) => name !== "#sequences");
      expect(new Set(names), "exactly what the members declare is stored").toEqual(
        new Set([...Object.keys(state), ...ids, ...(retention > 0 ? ["#changes"] : [])]),
      );
      expect(catalog.feed?.retentionBytes ?? 0).toBe(retention);
      expect(tables.get("#changes")?.rowBytes ?? 0).toBeLessThanOrEqual(retention);
      if (!keepsFeed) return;
      const items = await cluster.node(1).read(({ stock }) => formatItems(stock.items.entries()));
      await cluster.until(
        "the consumer has caught up",
        () => formatItems(consumer.items) === items,
      );
      expect(builds.violations).toEqual([]);
    },
  ),
  { runs: 20, timeoutMs: 300_000, afterRuns },
);
