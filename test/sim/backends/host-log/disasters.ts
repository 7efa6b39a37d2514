/** A host's log that loses its tail or is replaced, and an operator whose recoveries crash. */
import * as fc from "fast-check";
import { expect } from "vitest";
import type { LogBackend } from "../../../../src/backends/host-log/options.ts";
import { decodeRecord, isRecord } from "../../../../src/backends/host-log/record.ts";
import { FaultyProcess } from "../../../support/host-log/faulty-process.ts";
import { type Host, Hosts } from "../../../support/host-log/hosts.ts";
import { OPTIONS, startStray } from "../../../support/host-log/simulation.ts";
import { Reached } from "../../../support/reached.ts";

/** The records that a recovery appends, in order. */
const APPENDS = ["first bookmark", "second bookmark", "seal"] as const;

export const anyDisaster = fc.record({
  loses: fc.constantFrom("tail", "tail", "log", "nothing"),
  /**
   * The nodes that outlive the loss, apart from a follower that has read none of the tail. The read
   * of an overtaken follower resumes by itself, once a new leader has reused the lost positions.
   */
  witnesses: fc.constantFrom("all", "follower", "overtaken follower", "none"),
  readEnds: fc.constantFrom("after a page", "with its connection"),
  /** Whether the leader's last record arrives again after the loss, perhaps at its old position. */
  repeatsAppend: fc.constantFrom(false, false, true, "in its place"),
  reusesPositions: fc.boolean(),
  source: fc.oneof(
    fc.constant("storage"),
    fc.constantFrom("first backup", "last backup", "backup of the tail"),
  ),
  /** An append of a recovery that passes its deadline, so that the operator repeats the recovery. */
  lateAppend: fc.option(
    fc.record({
      record: fc.constantFrom(...APPENDS),
      landsBefore: fc.constantFrom(...APPENDS, "start", "next calls"),
    }),
    { nil: undefined, freq: 2 },
  ),
});
export type Disaster = typeof anyDisaster extends fc.Arbitrary<infer T> ? T : never;
type LateAppend = NonNullable<Disaster["lateAppend"]>;
type Running = { readonly process: FaultyProcess; readonly host: Host };

interface Aftermath {
  readonly backup: Uint8Array | undefined;
  /** The first position after the loss, and the entries that other writers have appended since. */
  readonly firstNew: number;
  readonly written: readonly string[];
  /** Whether a record can be ahead of even the newest snapshot. */
  readonly hasLaterRecords: boolean;
  /** Whether a node could distinguish the loss from a trim. */
  readonly isEvident: boolean;
  /** Whether the log still has several of the leader's records from before the loss. */
  readonly hasHistory: boolean;
}

/** The options of a recovery that the operator has to work out. */
interface Choices {
  readonly snapshot: Uint8Array;
  readonly hostEntriesFrom: number;
  readonly allowOutdatedSnapshot: boolean;
}

const LEASE_TTL_MS = 5_000;

export async function simulateDisasters(
  seed: number,
  isConsecutive: boolean,
  disasters: readonly Disaster[],
  reached = new Reached(),
): Promise<void> {
  using hosts = new Hosts({ seed, isConsecutive });
  const run = new Run(hosts, reached);
  await run.start(true);
  const backup = await run.nodes[1].host.log.backup();
  for (const disaster of disasters) {
    await startStray(hosts);
    await run.serve();
    const aftermath = await run.lose(disaster);
    const newest = await hosts.replaceStorage();
    const isBackup = disaster.source !== "storage";
    const choices = {
      snapshot: isBackup ? (aftermath.backup ?? backup) : newest,
      hostEntriesFrom: aftermath.firstNew,
      allowOutdatedSnapshot: isBackup || aftermath.hasLaterRecords,
    };
    // A hurried operator tries these first. Each must be refused, or do no harm.
    const isUnwarned =
      isBackup && (await run.attempt({ ...choices, allowOutdatedSnapshot: false }));
    if (!isBackup && aftermath.hasHistory) await run.attempt({ ...choices, hostEntriesFrom: 1 });
    if (disaster.lateAppend) await run.missDeadline(choices, disaster.lateAppend);
    await run.recover(choices);
    const late = hosts.log.entries.filter(({ bytes }) => isRecord(bytes));
    const issued = run.numbers.length;
    await run.landLateAppend("start");
    await run.start(false);
    await run.landLateAppend("next calls");
    for (const { bytes } of late) await hosts.backend.append(bytes);
    await run.serve();

    // An accurate list of next values leaves no gap, except for entries whose callers got no
    // response.
    const { journal, log } = run.nodes[2].host;
    await log.barrier();
    const stored = journal.lines.flatMap(({ number }) => number ?? []);
    expect(new Set(stored).size).toBe(stored.length);
    expect(new Set(journal.texts).size).toBe(journal.texts.length);
    expect(journal.texts).toEqual(expect.arrayContaining([...aftermath.written]));
    const [before = 0, after = 0] = run.numbers.slice(issued - 1);
    for (let number = before + 1; number < after; number++) expect(stored).toContain(number);
    const isKept = disaster.loses === "nothing" || disaster.witnesses !== "none";
    if (isBackup ? isUnwarned && aftermath.isEvident : isKept) expect(stored).toContain(before);
  }
  expect(run.failures).toEqual([]);
}

class Run {
  nodes!: [leader: Running, follower: Running, laggard: Running];
  /** The operator's own records: every number that a caller has received. */
  readonly numbers: number[] = [];
  /** The errors that have stopped nodes, unless they report a loss that did occur. */
  readonly failures: unknown[] = [];
  readonly #hosts: Hosts;
  readonly #reached: Reached;
  #inFlight: (LateAppend & { readonly land: () => Promise<void> }) | undefined;
  #last = { timestamp: 0n, epoch: 0n, token: 0 };
  #names = 0;
  /** The processes under which the log has lost entries. */
  readonly #witnesses = new WeakSet<FaultyProcess>();

  constructor(hosts: Hosts, reached: Reached) {
    this.#reached = reached;
    this.#hosts = hosts;
  }

  async start(isFirst: boolean): Promise<void> {
    const startNode = async (init = false): Promise<Running> => {
      const process = new FaultyProcess(this.#hosts);
      const host = await this.#hosts.start({ ...OPTIONS, init, backend: process }, process);
      host.done.catch((error: unknown) => {
        // "A host's log applies each entry once": nodes stop when they notice that it is not
        // durable.
        const isNoticed = this.#witnesses.has(process) && String(error).includes("TSO_STORAGE");
        if (!isNoticed) this.failures.push(error);
      });
      return { process, host };
    };
    this.nodes = [await startNode(isFirst), await startNode(), await startNode()];
    await this.nodes[0].host.log.lead();
    await this.#hosts.pass(500);
    const epoch = this.nodes[0].host.log.status().epoch ?? 0n;
    expect(epoch).toBeGreaterThan(this.#last.epoch);
    this.#last.epoch = epoch;
    await this.serve();
  }

  /** Takes numbers, timestamps and leases, each of which must exceed all earlier ones. */
  async serve(): Promise<void> {
    const [{ host }] = this.nodes;
    for (let round = this.#hosts.prng.below(3); round >= 0; round--) {
      expect(await this.#issue(host)).toBe("applied");
      const holder = Buffer.from(`holder ${++this.#names}`);
      const lease = await host.server.serving.acquireLease({
        holder,
        holderEpoch: 0n,
        ttlMs: BigInt(LEASE_TTL_MS),
      });
      const time = await host.server.serving.getTs(1);
      if (!lease.ok || !time.ok) expect.fail("a healthy leader has refused a request");
      const { grant, epoch } = time.value;
      const timestamp = (BigInt(grant.physicalMs) << 18n) | BigInt(grant.logicalStart);
      expect(timestamp).toBeGreaterThan(this.#last.timestamp);
      expect(lease.value.lease.id).toBeGreaterThan(this.#last.token);
      this.#last = { timestamp, epoch, token: lease.value.lease.id };
      await this.#write();
    }
  }

  /** Injects the disaster's loss, and then stops all nodes. */
  async lose(disaster: Disaster): Promise<Aftermath> {
    const { loses, witnesses, source } = disaster;
    const hosts = this.#hosts;
    const [leader, follower, laggard] = this.nodes;
    const isOvertaken =
      witnesses === "overtaken follower" &&
      loses === "tail" &&
      hosts.backend.isConsecutive === true;
    for (const { process } of this.nodes) process.readEnds = disaster.readEnds;
    if (isOvertaken) follower.process.readEnds = "never";
    let backup = source === "last backup" ? await leader.host.log.backup() : undefined;
    await laggard.host.log.barrier();
    laggard.process.pause(300);
    await hosts.pass(10);
    const kept = hosts.log.last;
    if (source === "backup of the tail") backup = await leader.host.log.backup();
    await this.serve();
    await follower.host.log.barrier();
    if (witnesses !== "all") leader.process.pause(Number.POSITIVE_INFINITY);
    if (witnesses === "none") this.#killAll();
    await hosts.pass(10);

    const { last: oldEnd, entries } = hosts.log;
    const inFlight = entries.findLast(({ bytes }) => isCommands(bytes));
    const applied = follower.host.journal.texts;
    this.#failOver(disaster, kept);
    const firstNew = hosts.log.last + 1;
    const written: string[] = [];
    if (isOvertaken) await this.#overtakeFollower(oldEnd);
    const isInPlace = disaster.repeatsAppend === "in its place" && hosts.backend.isConsecutive;
    const room = isInPlace && inFlight ? inFlight.position - hosts.log.last - 1 : undefined;
    for (let count = room ?? hosts.prng.pick([0, 2, 30]); count > 0; count--) {
      written.push(await this.#write());
    }
    if (disaster.repeatsAppend && inFlight) await hosts.backend.append(inFlight.bytes);
    const isWitnessed = loses !== "nothing" && witnesses !== "none";
    if (isWitnessed) {
      // Inspect the log early, before the nodes that keep serving trim it further.
      const looksTrimmed = hosts
        .pass(50)
        .then(() => loses === "tail" && hosts.log.entries[0]?.position === oldEnd + 1);
      await this.#keepCalling();
      await this.#restartNode(await looksTrimmed, [...applied, ...written]);
    }
    this.#killAll();
    await hosts.pass(100);
    // own-log-recovery.md, "Recover": a trim that was in flight at the loss may delete new entries.
    const remaining = hosts.log.entries.map(({ bytes }) => String(bytes));
    const survivors = hosts.log.entries.filter(({ position }) => position < firstNew);
    return {
      backup,
      firstNew,
      hasLaterRecords:
        isOvertaken || (disaster.repeatsAppend !== false && loses !== "nothing" && !isWitnessed),
      written: written.filter((text) => remaining.includes(text)),
      isEvident: isWitnessed && (survivors.length > 0 || hosts.backend.isConsecutive === true),
      hasHistory: survivors.filter(({ bytes }) => isCommands(bytes)).length > 1,
    };
  }

  /** Recovers with options that may be wrong. @returns whether they were accepted */
  attempt(options: Choices): Promise<boolean> {
    return this.#hosts.recover(this.#complete(options)).then(
      () => true,
      (error) => {
        expect(error).toMatchObject({ code: "TSO_INVALID_OPTION" });
        return false;
      },
    );
  }

  /** Runs a recovery that fails because one of its appends stays in flight. */
  async missDeadline(choices: Choices, late: LateAppend): Promise<void> {
    const { backend } = this.#hosts;
    // A hurried attempt may have completed the recovery.
    if ((await backend.loadSnapshot()) !== undefined) return;
    let appends = 0;
    const append = (bytes: Uint8Array) => {
      if (APPENDS[appends++] !== late.record) return backend.append(bytes);
      return new Promise<number>((resolve) => {
        this.#inFlight = { ...late, land: () => backend.append(bytes).then(resolve) };
      });
    };
    const options = {
      ...this.#complete(choices),
      backend: { ...backend, append },
      deadlineMs: 100,
    };
    await expect(this.#hosts.recover(options)).rejects.toThrow(
      "TSO_DEADLINE: the backend's append()",
    );
  }

  /** Lets the append in flight reach the log, if it is due before this step. */
  async landLateAppend(step: LateAppend["landsBefore"] | undefined): Promise<void> {
    const late = this.#inFlight;
    if (late === undefined || late.landsBefore !== step) return;
    this.#inFlight = undefined;
    await late.land();
    const isRecovered = step === "start" || step === "next calls";
    this.#reached.note(`a late ${late.record}`);
    this.#reached.note(`an append lands ${isRecovered ? "after" : "during"} the next recovery`);
  }

  /** Crashes before and after each call of the backend in turn, until a snapshot is saved. */
  async recover(choices: Choices): Promise<void> {
    const hosts = this.#hosts;
    const options = this.#complete(choices);
    // Half of the runs recover immediately, because the crashes give the clock time to advance.
    const first = hosts.prng.chance(0.5) ? 0 : Number.POSITIVE_INFINITY;
    for (let steps = first; (await hosts.backend.loadSnapshot()) === undefined; steps++) {
      let appends = 0;
      const append = async (bytes: Uint8Array) => {
        await this.landLateAppend(APPENDS[appends++]);
        return hosts.backend.append(bytes);
      };
      await hosts
        .recover({ ...options, backend: crashAfter(steps, { ...hosts.backend, append }) })
        .catch((error) => {
          if (!String(error).includes("crashed")) throw error;
        });
    }
  }

  #complete(choices: Choices) {
    return {
      ...choices,
      sequences: { receipts: BigInt(Math.max(...this.numbers) + 1) },
      // The callers' records lack the numbers whose answers were lost.
      allowUnlistedKeys: true,
      leaseTtlCeilingMs: LEASE_TTL_MS,
      electionTimeoutMs: OPTIONS.electionTimeoutMs,
    };
  }

  #killAll(): void {
    for (const { process } of this.nodes) process.pause(Number.POSITIVE_INFINITY);
  }

  #failOver({ loses, reusesPositions }: Disaster, kept: number): void {
    const { log, backend } = this.#hosts;
    if (loses === "nothing") return;
    for (const { process } of this.nodes) this.#witnesses.add(process);
    log.loseAfter(loses === "log" ? 0 : kept, {
      reusesPositions: reusesPositions || backend.isConsecutive,
    });
    // Positions that follow a clock advance while an emptied log is down.
    if (loses === "log" && log.last > 0) log.last += 1_000;
  }

  /** The laggard leads past the old end, but saves no snapshot that would outrank the witness's. */
  async #overtakeFollower(oldEnd: number): Promise<void> {
    const [, follower, { process, host }] = this.nodes;
    const overtake = async () => {
      await host.log.lead();
      while (this.#hosts.log.last <= oldEnd) await host.log.barrier();
    };
    process.canSave = false;
    follower.process.pause(1_000);
    overtake().catch(() => undefined); // The laggard stops if it needs a snapshot of the lost tail.
    await this.#hosts.pass(1_200);
  }

  /** Callers keep trying every node. */
  async #keepCalling(): Promise<void> {
    const alive = this.nodes.filter(({ process }) => !process.isKilled);
    for (let round = 0; round < 30; round++) {
      await Promise.all([this.#hosts.pass(100), ...alive.map(({ host }) => this.#issue(host))]);
    }
  }

  /**
   * A supervisor restarts a node, which must refuse the log. But a trim in flight can delete all
   * that was kept, so that the lost entries look trimmed too. The node may then start, if it has
   * every record: "A host's log applies each entry once" lets it restore a snapshot after a trim.
   */
  async #restartNode(looksTrimmed: boolean, records: readonly string[]): Promise<void> {
    const host = await this.#hosts.start(OPTIONS).catch((error) => {
      expect(String(error)).toContain("TSO_STORAGE");
    });
    if (!host) return;
    expect(looksTrimmed, "a node has started, although the loss was evident").toBe(true);
    expect(host.journal.texts).toEqual(expect.arrayContaining([...records]));
    expect(host.journal.lines.map(({ number }) => number)).toContain(this.numbers.at(-1));
    await host.log.close();
  }

  async #issue(host: Host): Promise<string> {
    const outcome = await host.issue(`order ${++this.#names}`);
    if (outcome.type === "applied") {
      const number = Number(Buffer.from(outcome.result));
      expect(number).toBeGreaterThan(this.numbers.at(-1) ?? -1);
      this.numbers.push(number);
    }
    return outcome.type;
  }

  async #write(): Promise<string> {
    const text = `direct ${++this.#names}`;
    await this.#hosts.write(text);
    return text;
  }
}

function isCommands(entry: Uint8Array): boolean {
  return isRecord(entry) && decodeRecord(entry).body.type === "commands";
}

function crashAfter(steps: number, backend: LogBackend): LogBackend {
  let left = steps;
  const step = () => {
    if (--left < 0) throw new Error("crashed");
  };
  const call = async <T>(work: () => Promise<T>) => {
    step();
    return work().finally(step);
  };
  return {
    ...backend,
    append: (bytes) => call(() => backend.append(bytes)),
    async *read(from, signal) {
      step();
      yield* backend.read(from, signal);
    },
    saveSnapshot: (position, bytes) => call(() => backend.saveSnapshot(position, bytes)),
    loadSnapshot: () => call(backend.loadSnapshot),
  };
}
