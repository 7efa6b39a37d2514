import { describe, expect, test } from "vitest";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import type { RequestNumber } from "../../../../src/paxos/core/model/effects.ts";
import type { Entry } from "../../../../src/paxos/core/model/entry.ts";
import { type CoreOptions, resolveCoreOptions } from "../../../../src/paxos/core/model/options.ts";
import { genesisOf } from "../../../../src/paxos/forming/genesis.ts";
import type { Actions } from "../../../../src/paxos/turn/actions.ts";
import { Turn } from "../../../../src/paxos/turn/turn.ts";

const NOT_LEADER = { type: "not-applied", reason: "not-leader", leader: undefined };

/**
 * One node of a cluster with `voters` members. `run` completes its writes.
 */
class Host {
  readonly applied: string[] = [];
  readonly turn: Turn;
  readonly disk: Entry[];
  #requests = 0;

  constructor(voters: number, options: Partial<CoreOptions> = {}) {
    const members = Array.from(
      { length: voters },
      (_, index) =>
        ({
          id: (index + 1) as NodeId,
          storageId: `disk-${index}`,
          role: "voter",
          address: "",
          prio: 0,
        }) as const,
    );
    const { image, entries } = genesisOf(members);
    this.disk = [...entries];
    this.turn = new Turn({
      recovered: {
        node: 1 as NodeId,
        storageId: "disk-0",
        boot: 1,
        image,
        runs: entries.map(({ slot, origin }) => ({ from: slot, origin })),
        tail: entries,
      },
      options: resolveCoreOptions(options),
      random: createPrng(1),
      machine: {
        apply: (command) => {
          this.applied.push(new TextDecoder().decode(command));
          return command;
        },
        capture: unused,
        stage: unused,
      },
    });
  }

  request(): RequestNumber {
    this.#requests += 1;
    return this.#requests as RequestNumber;
  }

  propose(text: string, epoch?: Epoch): RequestNumber {
    const id = this.request();
    this.turn.put({ type: "propose", id, payload: new TextEncoder().encode(text), epoch });
    return id;
  }

  read(): RequestNumber {
    const id = this.request();
    this.turn.put({ type: "read", id });
    return id;
  }

  /** Runs a turn, and completes its write. */
  run(): Actions {
    const actions = this.turn.run(0);
    for (const op of actions.write?.ops ?? []) {
      if (op.type === "append") this.disk.push(...op.entries);
    }
    if (actions.write !== undefined) this.turn.put({ type: "written" });
    return actions;
  }

  lead(): Epoch {
    for (let tick = 0; tick < 100; tick++) {
      this.turn.put({ type: "tick" });
      const { leadership } = this.run();
      if (leadership?.role === "leader") return leadership.epoch;
    }
    throw new TypeError("a node that is alone leads soon");
  }
}

describe("a single node", () => {
  test("leads, applies in order, and settles each proposal once, with its result", () => {
    const host = new Host(1);
    const epoch = host.lead();
    const ids = ["a", "b", "c"].map((text) => host.propose(text));
    const turns = [host.run(), host.run(), host.run()];
    expect(host.applied).toEqual(["a", "b", "c"]);
    const settled = turns.flatMap((actions) => actions.settled);
    expect(settled).toEqual(
      ids.map((id, index) => ({
        id,
        outcome: {
          type: "applied",
          slot: 3 + index,
          epoch,
          result: new TextEncoder().encode("abc"[index]),
        },
      })),
    );
  });

  test("nothing is applied before it is durable", () => {
    const host = new Host(1);
    host.lead();
    host.propose("a");
    const { write } = host.turn.run(0);
    expect(write?.ops).toHaveLength(1);
    host.propose("b");
    host.turn.run(0);
    expect(host.applied).toEqual([]);
    host.turn.put({ type: "written" });
    host.turn.run(0);
    expect(host.applied).toEqual(["a"]);
  });

  test("messages and writes do not wait for the state machine", () => {
    const host = new Host(1);
    host.lead();
    host.propose("a");
    host.turn.run(0);
    host.turn.put({ type: "written" });
    host.propose("b");
    const { write } = host.turn.begin(0);
    expect(write?.ops).toHaveLength(1);
    expect(host.applied).toEqual([]);
    const { settled } = host.turn.finish();
    expect(host.applied).toEqual(["a"]);
    expect(settled).toHaveLength(1);
  });

  test("a read waits for its slot while the state machine makes progress", () => {
    const host = new Host(1);
    host.lead();
    for (let count = 0; count < 1_000; count++) host.propose("a");
    host.turn.run(0);
    host.turn.put({ type: "written" });
    const id = host.read();
    for (let ticks = 0; host.applied.length < 1_000; ticks += 10) {
      for (let tick = 0; tick < 10; tick++) host.turn.put({ type: "tick" });
      host.turn.begin(0);
      const lateFrom = Math.min(1_000, host.applied.length + 15);
      const { answered } = host.turn.finish(() => host.applied.length >= lateFrom);
      expect(host.applied, "no entry starts after the time is up").toHaveLength(lateFrom);
      expect(answered).toEqual(
        host.applied.length < 1_000 ? [] : [{ id, ok: true, through: 1_002 }],
      );
      expect(ticks, "several times `readTicks`").toBeLessThan(1_000);
    }
  });

  test("batches that come during a write are merged into the next one (W1)", () => {
    const host = new Host(1);
    host.lead();
    host.propose("a");
    host.turn.run(0);
    for (const text of ["b", "c"]) {
      host.propose(text);
      expect(host.turn.run(0).write).toBeUndefined();
    }
    host.turn.put({ type: "written" });
    const { write } = host.turn.run(0);
    expect(
      write?.ops.flatMap((op) => (op.type === "append" ? op.entries : [])).map(({ slot }) => slot),
    ).toEqual([4, 5]);
  });

  test("a proposal for another epoch is not appended", () => {
    const host = new Host(1);
    const epoch = host.lead();
    const wrong = host.propose("a", (epoch + 1n) as Epoch);
    const right = host.propose("b", epoch);
    const settled = [host.run(), host.run()].flatMap((actions) => actions.settled);
    expect(settled).toMatchObject([
      { id: wrong, outcome: { type: "not-applied", reason: "epoch-differs" } },
      { id: right, outcome: { type: "applied" } },
    ]);
  });

  test("entries that are no longer cached are read from the disk, once, and applied", () => {
    const host = new Host(1, { cacheBytes: 0 });
    host.lead();
    const before = host.turn.appliedThrough;
    // As after a start: the log is decided, but nothing is applied.
    const recovered = { image: host.turn.replica.inspect().image, disk: host.disk };
    const again = new Turn({
      recovered: {
        node: 1 as NodeId,
        storageId: "disk-0",
        boot: 2,
        image: recovered.image,
        runs: host.turn.replica.inspect().runs,
        tail: recovered.disk.slice(-1),
      },
      options: resolveCoreOptions(),
      random: createPrng(2),
      machine: { apply: (command) => command, capture: unused, stage: unused },
    });
    const { load } = again.run(0);
    expect(load).toEqual({ from: 1, through: before });
    expect(again.run(0).load).toBeUndefined();
    again.put({ type: "loaded", entries: recovered.disk });
    again.run(0);
    expect(again.appliedThrough).toBe(before);
  });
});

describe("an abandoned proposal", () => {
  test("is not applied if no turn has seen it", () => {
    const host = new Host(1);
    host.lead();
    const id = host.propose("a");
    host.turn.put({ type: "abandon", id });
    expect(host.run().settled).toEqual([
      { id, outcome: { type: "not-applied", reason: "aborted" } },
    ]);
    expect(host.applied).toEqual([]);
  });

  test("has an unknown outcome once a turn has seen it, and may be applied", () => {
    const host = new Host(1);
    host.lead();
    const id = host.propose("a");
    host.turn.run(0);
    host.turn.put({ type: "abandon", id });
    expect(host.turn.run(0).settled).toEqual([
      { id, outcome: { type: "unknown", reason: "aborted" } },
    ]);
    host.turn.put({ type: "written" });
    expect(host.run().settled).toEqual([]);
    expect(host.applied).toEqual(["a"]);
  });
});

describe("a request beyond a limit is refused immediately, and has no effect (F4)", () => {
  test("open proposals", () => {
    const host = new Host(1, { maxUncommittedEntries: 2, maxProposals: 2 });
    host.lead();
    const ids = ["a", "b", "c"].map((text) => host.propose(text));
    expect(host.turn.run(0).settled).toEqual([
      { id: ids[2], outcome: { type: "not-applied", reason: "overloaded" } },
    ]);
  });

  test("an outcome makes room for the next proposal", () => {
    const host = new Host(1, { maxUncommittedEntries: 1, maxProposals: 1 });
    host.lead();
    for (const text of ["a", "b", "c"]) {
      host.propose(text);
      const settled = [host.run(), host.run()].flatMap((actions) => actions.settled);
      expect(settled).toMatchObject([{ outcome: { type: "applied" } }]);
    }
  });

  test("the size of a payload", () => {
    const host = new Host(1, { maxEntryBytes: 3 });
    host.lead();
    host.propose("abc");
    const id = host.propose("abcd");
    expect(host.turn.run(0).settled).toMatchObject([
      { id, outcome: { type: "not-applied", reason: "too-large" } },
    ]);
  });

  test("undecided entries and their bytes", () => {
    for (const options of [{ maxUncommittedEntries: 1 }, { maxUncommittedBytes: 1 }]) {
      const host = new Host(1, options);
      host.lead();
      host.propose("a");
      const id = host.propose("b");
      expect(host.turn.run(0).settled).toMatchObject([
        { id, outcome: { type: "not-applied", reason: "overloaded" } },
      ]);
    }
  });

  test("reads that wait for a new leader's first entry", () => {
    const host = new Host(1, { maxWaitingReads: 1 });
    while (host.turn.replica.leading === undefined) {
      host.turn.put({ type: "tick" });
      const { write } = host.turn.run(0);
      if (write !== undefined && host.turn.replica.leading === undefined) {
        host.turn.put({ type: "written" });
      }
    }
    const ids = [host.read(), host.read()];
    expect(host.turn.run(0).answered).toEqual([{ id: ids[1], ok: false, reason: "overloaded" }]);
    host.turn.put({ type: "written" });
    const answered = [host.run(), host.run()].flatMap((actions) => actions.answered);
    expect(answered).toEqual([{ id: ids[0], ok: true, through: 2 }]);
  });
});

describe("the writes of a node", () => {
  const written = ({ write }: Actions): readonly number[] =>
    (write?.ops ?? []).flatMap((op) =>
      op.type === "append" ? op.entries.map(({ payload }) => payload.length) : [],
    );

  test("have at most `maxWriteBytes`, whatever has gathered while the disk was busy", () => {
    const host = new Host(1, { maxWriteBytes: 300 });
    host.lead();
    host.propose("first");
    // This write stays in flight while further proposals arrive.
    expect(written(host.turn.run(0))).toEqual([5]);
    for (let count = 0; count < 7; count++) {
      host.propose("x".repeat(50));
      host.turn.run(0);
    }
    const sizes: number[] = [];
    for (let count = 0; count < 4; count++) {
      host.turn.put({ type: "written" });
      sizes.push(written(host.turn.run(0)).length);
    }
    expect(sizes).toEqual([3, 3, 1, 0]);
  });

  test("have at most `maxWriteBytes`, however much has arrived since the last turn", () => {
    const host = new Host(1, { maxWriteBytes: 300 });
    host.lead();
    for (const length of [100, 100, 100, 1_000, 1]) host.propose("x".repeat(length));
    const sizes: (readonly number[])[] = [];
    while (host.turn.hasWork) sizes.push(written(host.run()));
    expect(sizes.filter(({ length }) => length > 0)).toEqual([[100, 100, 100], [1_000], [1]]);
  });
});

describe("a node that does not lead", () => {
  test("refuses proposals and reads", () => {
    const host = new Host(3);
    const proposal = host.propose("a");
    const read = host.read();
    const { settled, answered } = host.run();
    expect(settled).toEqual([{ id: proposal, outcome: NOT_LEADER }]);
    expect(answered).toEqual([{ id: read, ok: false, reason: "not-leader" }]);
  });

  test("stops when a write fails, and sends nothing more", () => {
    const host = new Host(1);
    host.lead();
    host.propose("a");
    host.turn.run(0);
    host.turn.put({ type: "write-failed", reason: "EIO" });
    expect(host.turn.run(0)).toMatchObject({
      fence: "a write to the log failed: EIO",
      sends: [],
      settled: [],
    });
    host.propose("b");
    expect(host.turn.run(0)).toEqual({
      sends: [],
      serve: [],
      settled: [],
      answered: [],
      events: [],
      snapshots: [],
    });
    expect(host.turn.hasWork).toBe(false);
  });
});

function unused(): never {
  throw new TypeError("no snapshots here");
}
