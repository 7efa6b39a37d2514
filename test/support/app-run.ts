/** The random steps of the application simulations: calls, failures, upgrades and membership changes. */
import * as fc from "fast-check";
import type { NodeId } from "../../src/lib/base/ids.ts";
import { createPrng } from "../../src/lib/base/prng.ts";
import type { TestCluster } from "../../src/testing/index.ts";
import { createReleases, type Entry } from "./ledger-releases.ts";

const FAILURES = [
  "app/before-forward=drop@2",
  "app/before-forward=drop@30%",
  "app/before-forward=kill@2",
  "app/before-propose=kill@2",
  "app/before-propose=stall",
  "journal/before-write=stall",
  "journal/after-write=kill@3",
];

export const node = fc.nat(4);
export const kind = <Type extends string, Fields extends object>(
  weight: number,
  type: Type,
  fields: { [Name in keyof Fields]: fc.Arbitrary<Fields[Name]> },
) => ({ weight, arbitrary: fc.record(fields).map((each) => ({ ...(each as Fields), type })) });
const call = fc.record({
  fails: fc.nat(5).map((each) => each === 0),
  abortsAfterMs: fc.option(fc.constantFrom(0, 3, 20, 400), { freq: 2, nil: undefined }),
  isNew: fc.boolean(),
  endsBatch: fc.boolean(),
});
export const step = fc.oneof(
  kind(10, "call", {
    node,
    garbles: fc.boolean(),
    calls: fc.array(call, { minLength: 1, maxLength: 4 }),
  }),
  kind(4, "read", { node }),
  kind(3, "timestamp", { node }),
  kind(4, "number", { node }),
  kind(10, "pass", { ms: fc.constantFrom(1, 5, 15, 40, 300, 1_500) }),
  kind(2, "kill", { node }),
  kind(2, "restart", { node }),
  kind(2, "partition", { node, ms: fc.constantFrom(300, 3_000) }),
  kind(1, "sleep", { node, ms: fc.constantFrom(300, 3_000) }),
  kind(1, "hand-over", { node }),
  kind(2, "arm", { node, failure: fc.constantFrom(...FAILURES) }),
  kind(1, "release", { node }),
  kind(3, "upgrade", { node, by: fc.constantFrom(1, 2) }),
  kind(1, "join", { node }),
  kind(1, "change", { node, change: fc.constantFrom("promote", "demote") }),
  kind(1, "remove", { node }),
  kind(2, "interrupt-round", { node, action: fc.constantFrom("kill", "delay") }),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

/** An operation, with the positions of its start and its end in the order of all events. */
export interface Operation<T> {
  readonly began: number;
  ended?: number;
  value?: T;
  error?: unknown;
}

type Receipt = readonly [number: bigint, mark: string];
export type Row = readonly [bigint, Entry];
type Release = { ledger: ReturnType<typeof createReleases<Receipt>>["v2"] };

/** Gives each start of a node different code, and each run of a command a different value. */
export class Builds {
  readonly #prng = createPrng(2);
  #edits = 0;

  of(release: number): () => Release {
    return () => {
      const edit = ++this.#edits;
      const { v1, v1b, v2 } = createReleases<Receipt>((number) => {
        const mark = `${edit}/${this.#prng.next()}`;
        return { result: [number, mark], mark };
      });
      return { ledger: [v1, v1b, v2][release] as typeof v2 };
    };
  }
}

export class Run {
  readonly cluster: TestCluster<Release>;
  readonly calls: (Operation<Receipt> & { readonly process: object })[] = [];
  /** The highest number that each read found, or -1. */
  readonly reads: Operation<bigint>[] = [];
  /** All rows of each read. */
  readonly seen: (readonly Row[])[] = [];
  /** The numbers that `getSeq` took from the ledger's sequence. */
  readonly numbers: Operation<bigint>[] = [];
  readonly timestamps: Operation<bigint>[] = [];
  /**
   * The nodes that may have been removed, with their IDs in the log. A removed node that was
   * started with `join` refuses to restart.
   */
  readonly maybeRemoved = new Map<number, number>();
  readonly releases = new Map<number, number>();
  readonly #faults = new Set<string>();
  readonly #prng = createPrng(1);
  readonly #builds: Builds;
  #clock = 0;

  constructor(cluster: Run["cluster"], builds: Builds) {
    this.#builds = builds;
    this.cluster = cluster;
  }

  /** The kinds of fault that have hit a running node, and the failpoints that have fired. */
  get faults(): readonly string[] {
    return [...this.#faults, ...this.cluster.happened.keys()];
  }

  async take(step: Step): Promise<void> {
    const { cluster } = this;
    if (step.type === "pass") return cluster.pass(step.ms);
    // Half of the failures hit the leader.
    const id = cluster.ids[step.node] ?? cluster.leader ?? 1;
    if (step.type === "restart") return cluster.ids.forEach((each) => void cluster.restart(each));
    if (step.type === "release") return cluster.release();
    if (!cluster.isRunning(id)) return;
    const running = cluster.node(id);
    switch (step.type) {
      case "call":
        if (step.garbles) this.#garble(id);
        for (const each of step.calls) {
          if (cluster.isRunning(id)) this.call(id, each);
          if (each.endsBatch) await cluster.pass(0);
        }
        return;
      case "read":
        return this.#track(
          this.reads,
          {},
          running.read(({ ledger }) => {
            this.seen.push(ledger.records.entries());
            return ledger.records.keys().at(-1) ?? -1n;
          }),
        );
      case "number":
        return this.#track(
          this.numbers,
          {},
          running.oracle.getSeq("records").then(({ start }) => start),
        );
      case "timestamp":
        return this.#track(this.timestamps, {}, running.oracle.getTs());
      case "kill":
        this.#faults.add(step.type);
        return cluster.kill(id);
      case "partition":
      case "sleep":
        this.#faults.add(step.type);
        return cluster[step.type](id, step.ms);
      case "hand-over":
        return cluster.handOver();
      case "arm":
        return cluster.arm(id, step.failure);
      case "upgrade": {
        const by = this.maybeRemoved.has(id) ? 2 : step.by;
        const release = Math.min(2, (this.releases.get(id) ?? 0) + by);
        this.releases.set(id, release);
        return void (await cluster.deploy(id, this.#builds.of(release)));
      }
      case "join":
        if (cluster.ids.length > 3) return;
        this.releases.set(4, 2);
        return void (await cluster.join(this.#builds.of(2)));
      case "interrupt-round":
        cluster.arm("leader", `app/before-part=${step.action}@2`);
        this.call(id, {});
        return cluster.pass(40);
      case "remove": {
        // Without a serving leader and responsive members, nearly every removal would be refused.
        await this.heal();
        await cluster.pass(500);
        if (this.maybeRemoved.has(id) && !cluster.isRunning(id)) return;
        if (cluster.node(id).status().members.length === 0) return; // It has not joined yet.
        this.maybeRemoved.set(id, cluster.node(id).log.node);
        const { log } = cluster.node(await cluster.serves());
        this.call(id, {});
        void log.changeMembers({ type: "remove", id: cluster.node(id).log.node });
        return cluster.pass(15);
      }
      case "change":
        if (cluster.leader !== undefined) {
          void cluster
            .node(cluster.leader)
            .log.changeMembers({ type: step.change, id: id as NodeId });
        }
    }
  }

  call(
    id: number,
    {
      fails = false,
      abortsAfterMs = -1,
      isNew = false,
    }: { fails?: boolean; abortsAfterMs?: number | undefined; isNew?: boolean },
  ): void {
    const process = this.cluster.node(id);
    const abort = new AbortController();
    if (abortsAfterMs >= 0) void this.cluster.pass(abortsAfterMs).then(() => abort.abort());
    const command = isNew && this.releases.has(id) ? "reissue" : "issue";
    const order = { id: this.calls.length, fails };
    const result = process.machines.ledger[command](order, { signal: abort.signal });
    this.#track(this.calls, { process: process as object }, result);
  }

  /** An activation does not wait for a removed node, which then needs the new version to start. */
  async heal(): Promise<void> {
    for (const id of this.maybeRemoved.keys()) {
      if (this.releases.get(id) === 2) continue;
      this.releases.set(id, 2);
      await this.cluster.deploy(id, this.#builds.of(2));
    }
    await this.cluster.heal();
  }

  async settle(): Promise<void> {
    await this.cluster.until("all operations have ended", () =>
      [...this.calls, ...this.reads, ...this.timestamps, ...this.numbers].every(
        ({ ended }) => ended !== undefined,
      ),
    );
  }

  #track<T, Fields>(list: (Operation<T> & Fields)[], fields: Fields, result: Promise<T>): void {
    const operation: Operation<T> & Fields = { began: this.#clock++, ...fields };
    list.push(operation);
    const end = (outcome: object) => Object.assign(operation, outcome, { ended: this.#clock++ });
    void result.then(
      (value) => end({ value }),
      (error) => end({ error }),
    );
  }

  /** Makes the network duplicate, delay and reorder what the application sends from this node. */
  #garble(id: number): void {
    const { log } = this.cluster.node(id);
    if (Object.hasOwn(log, "sendToHost")) return;
    const send = log.sendToHost.bind(log);
    log.sendToHost = (to, bytes) => {
      this.#faults.add("garble");
      for (const _ of Array(this.#prng.pick([1, 1, 2, 3]))) {
        void this.cluster.pass(this.#prng.pick([0, 0, 10, 50, 700])).then(() => send(to, bytes));
      }
    };
  }
}
