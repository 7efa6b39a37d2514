/** A host's log that loses its tail or is replaced, and an operator whose recoveries crash. */
import fc from "fast-check";
import { expect } from "vitest";
import type { LogBackend } from "../../../src/host-log/options.ts";
import { isRecord } from "../../../src/host-log/record.ts";
import { FaultyProcess } from "./faulty-process.ts";
import { type Host, Hosts } from "./hosts.ts";
import { OPTIONS, startStray } from "./simulation.ts";

export const anyDisaster = fc.record({
  loses: fc.constantFrom("tail", "tail", "log", "nothing"),
  /** The nodes that outlive the loss, apart from a follower that has read none of the tail. */
  witnesses: fc.constantFrom("all", "follower", "none"),
  reusesPositions: fc.boolean(),
  source: fc.constantFrom("storage", "storage", "first backup"),
});
type Disaster = typeof anyDisaster extends fc.Arbitrary<infer T> ? T : never;
type Running = { readonly process: FaultyProcess; readonly host: Host };

const LEASE_TTL_MS = 5_000;

export async function simulateDisasters(
  seed: number,
  isConsecutive: boolean,
  disasters: readonly Disaster[],
): Promise<void> {
  using hosts = new Hosts({ seed, isConsecutive });
  const run = new Run(hosts);
  await run.start(true);
  const backup = await run.nodes[1].host.log.backup();
  for (const disaster of disasters) {
    await startStray(hosts);
    await run.serve();
    const { written, firstNew } = await run.lose(disaster);
    const newest = await hosts.replaceStorage();
    await run.recover(disaster.source === "storage" ? newest : backup, firstNew, disaster.source);
    const late = hosts.log.entries.filter(({ bytes }) => isRecord(bytes));
    const issued = run.numbers.length;
    await run.start(false);
    for (const { bytes } of late) await hosts.backend.append(bytes);
    await run.serve();

    // A true list leaves no gap. The only exception is an entry whose caller got no response.
    const { journal, log } = run.nodes[2].host;
    await log.barrier();
    const stored = journal.lines.flatMap(({ number }) => number ?? []);
    expect(new Set(stored).size).toBe(stored.length);
    expect(new Set(journal.texts).size).toBe(journal.texts.length);
    expect(journal.texts).toEqual(expect.arrayContaining(written));
    const [before = 0, after = 0] = run.numbers.slice(issued - 1);
    for (let number = before + 1; number < after; number++) expect(stored).toContain(number);
    const isKept = disaster.loses === "nothing" || disaster.witnesses !== "none";
    if (isKept && disaster.source === "storage") expect(stored).toContain(before);
  }
}

class Run {
  nodes!: [leader: Running, follower: Running, laggard: Running];
  /** The operator's own records: every number that a caller has received. */
  readonly numbers: number[] = [];
  readonly #hosts: Hosts;
  #last = { timestamp: 0n, epoch: 0n, token: 0 };
  #names = 0;

  constructor(hosts: Hosts) {
    this.#hosts = hosts;
  }

  async start(init: boolean): Promise<void> {
    const startNode = async (): Promise<Running> => {
      const process = new FaultyProcess(this.#hosts);
      return {
        process,
        host: await this.#hosts.start({ ...OPTIONS, init, backend: process }, process),
      };
    };
    this.nodes = [await startNode(), await startNode(), await startNode()];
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

  /** Ends with all nodes stopped. @returns the entries that other writers append after the loss */
  async lose({ loses, witnesses, reusesPositions }: Disaster) {
    const hosts = this.#hosts;
    const [leader, follower, laggard] = this.nodes;
    await laggard.host.log.barrier();
    laggard.process.pause(300);
    await hosts.pass(10);
    const kept = hosts.log.last;
    await this.serve();
    await follower.host.log.barrier();
    const killed = { all: [], follower: [leader], none: this.nodes }[witnesses];
    for (const { process } of killed) process.pause(Number.POSITIVE_INFINITY);
    await hosts.pass(10);
    if (loses === "log") hosts.log.loseAfter(0);
    if (loses === "tail") {
      hosts.log.loseAfter(kept, {
        reusesPositions: reusesPositions || hosts.backend.isConsecutive,
      });
    }
    const firstNew = hosts.log.last + 1;
    const written: string[] = [];
    for (let count = hosts.prng.pick([0, 2, 30]); count > 0; count--) {
      written.push(await this.#write());
    }
    if (loses !== "nothing" && witnesses !== "none") await this.#keepCalling();
    for (const { process } of this.nodes) process.pause(Number.POSITIVE_INFINITY);
    await hosts.pass(100);
    // A trim that was in flight at the loss deletes by the old positions. No recovery can undo that.
    const remaining = hosts.log.entries.map(({ bytes }) => String(bytes));
    return { written: written.filter((text) => remaining.includes(text)), firstNew };
  }

  /** Crashes before and after each call of the backend in turn, until a snapshot is saved. */
  async recover(
    snapshot: Uint8Array,
    hostEntriesFrom: number,
    source: Disaster["source"],
  ): Promise<void> {
    const hosts = this.#hosts;
    const options = {
      snapshot,
      hostEntriesFrom,
      sequences: { receipts: BigInt(Math.max(...this.numbers) + 1) },
      leaseTtlCeilingMs: LEASE_TTL_MS,
      electionTimeoutMs: OPTIONS.electionTimeoutMs,
      allowOutdatedSnapshot: source === "first backup",
    };
    // Half of the runs recover immediately, because the crashes give the clock time to advance.
    const first = hosts.prng.chance(0.5) ? 0 : Number.POSITIVE_INFINITY;
    for (let steps = first; (await hosts.backend.loadSnapshot()) === undefined; steps++) {
      await hosts
        .recover({ ...options, backend: crashAfter(steps, hosts.backend) })
        .catch((error) => {
          if (!String(error).includes("crashed")) throw error;
        });
    }
  }

  /** Callers keep trying every node, and a supervisor then restarts one. */
  async #keepCalling(): Promise<void> {
    const alive = this.nodes.filter(({ process }) => !process.isKilled);
    for (let round = 0; round < 30; round++) {
      await Promise.all([this.#hosts.pass(100), ...alive.map(({ host }) => this.#issue(host))]);
    }
    await expect(this.#hosts.start(OPTIONS)).rejects.toThrow("TSO_STORAGE");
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
