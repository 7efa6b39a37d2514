/**
 * A fast-check property: a ledger keeps its invoice numbers while nodes fail at failpoints, take
 * snapshots and restart from them. All nodes run in this process, in virtual time. To test your own
 * state machine, replace parts 1 and 2. See `docs/guides/testing.md`.
 *
 *     npx tsx examples/break-your-failover.ts
 *     SEED=7 RUNS=100 npx tsx examples/break-your-failover.ts
 */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import type { AppliedAt, Channel, RestoreSink, SnapshotView, StateMachine } from "tsoracle";
import { blockStarts, SnapshotMap, takeBlocks } from "tsoracle";
import { FailoverCluster } from "tsoracle/testing";

const encode = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
const decode = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString());

// Part 1: the machine.

class Ledger implements StateMachine {
  invoices = new SnapshotMap<string, { number: number; cents: number }>();

  /** A refused entry takes no number. A retry is refused with its original invoice. */
  check(command: Uint8Array, at: AppliedAt): Uint8Array | undefined {
    const { id, cents } = decode(command);
    if (this.invoices.has(id)) return encode(this.invoices.get(id));
    if (cents <= 0) return encode({ error: "the amount must be positive" });
    if (blockStarts(at.earlier[0]).length !== 1) return encode({ error: "no invoice number" });
    return undefined;
  }

  apply(command: Uint8Array, at: AppliedAt): Uint8Array {
    const refusal = this.check(command, at);
    if (refusal !== undefined) return refusal;
    const { id, cents } = decode(command);
    const invoice = { number: Number(blockStarts(at.earlier[0])[0]), cents };
    this.invoices.set(id, invoice);
    return encode(invoice);
  }

  capture(): SnapshotView {
    const view = this.invoices.freeze();
    // To see the property fail, read `this.invoices` instead of `view` in `chunks`.
    return { chunks: () => Array.from(view, encode), release: () => view.release() };
  }

  stage(): RestoreSink {
    const invoices: Ledger["invoices"] = new SnapshotMap();
    const install = () => {
      this.invoices = invoices;
    };
    return {
      write(chunk) {
        const [id, invoice] = decode(chunk);
        invoices.set(id, invoice);
      },
      finish: () => ({ install, discard: () => undefined }),
      discard: () => undefined,
    };
  }
}

/** The ledger trusts its commands, so a request is validated before it is proposed. */
function toCommand(id: unknown, cents: unknown): Uint8Array {
  if (typeof id !== "string") throw new TypeError("an invoice's ID must be a string");
  if (!Number.isSafeInteger(cents)) throw new TypeError("cents must be an integer");
  return encode({ id, cents });
}

// Part 2: its requests, and what must hold.

const createMachine = () => new Ledger();

/** Include requests that the machine refuses, and any that modify or delete earlier records. */
const anyRequest = fc.record({ cents: fc.constantFrom(5, 900, 0) });

/** Proposes one request. Its retries have the same `id`, which no other request has. */
function propose(log: Channel, id: string, { cents }: Request) {
  const number = { channel: "oracle", command: takeBlocks({ key: "invoices", count: 1 }) };
  return log.proposeTogether([number], toCommand(id, cents));
}

/**
 * Lists every field, so that one that a snapshot omits is noticed. Spread each `SnapshotMap`,
 * because `assert` cannot see its entries.
 */
function describeState({ invoices }: Machine): unknown {
  return { invoices: [...invoices] };
}

/** Compares the state with the answer that each request received, by its ID. */
function checkAnswers({ invoices }: Machine, answers: ReadonlyMap<string, Uint8Array>): void {
  const numbers = Array.from(invoices.values(), ({ number }) => number).sort((a, b) => a - b);
  assert.deepEqual(numbers, [...numbers.keys()]); // 0, 1, 2 and so on
  for (const [id, answer] of answers) assert.equal(invoices.get(id)?.number, decode(answer).number);
}

// Part 3: the property, which is the same for every machine.

type Generated<A> = A extends fc.Arbitrary<infer Value> ? Value : never;
type Request = Generated<typeof anyRequest>;
type Machine = ReturnType<typeof createMachine>;
type Cluster = FailoverCluster<{ readonly machine: Machine }>;

/** `docs/reference/failpoints.md` lists all sites and actions. */
const anyRound = fc.record({
  place: fc.constantFrom("leader" as const, "others" as const),
  site: fc.constantFrom(
    "log/before-write",
    "log/after-write",
    "log/after-sends",
    "log/before-apply",
    "log/after-apply",
    "snapshot/captured",
    "snapshot/written",
  ),
  action: fc.constantFrom("kill", "delay:3s"),
  nth: fc.integer({ min: 1, max: 3 }),
  requests: fc.array(anyRequest, { minLength: 8, maxLength: 16 }),
  restarted: fc.constantFrom(1, 2, 3),
});

const totals = { applied: 0, failures: 0, snapshots: 0 };

async function runCase(seed: number, rounds: Generated<typeof anyRound>[]): Promise<void> {
  const cluster: Cluster = await FailoverCluster.start({
    seed,
    machines: () => ({ machine: createMachine() }),
    core: { snapshotEntries: 5 },
  });
  const answers = new Map<string, Uint8Array>();
  try {
    for (const [round, { place, site, action, nth, requests, restarted }] of rounds.entries()) {
      const armed = cluster.arm(place, `${site}=${action}@${nth}`);
      // The requests overlap, so that entries arrive while a snapshot is being written.
      const calls = requests.map(async (request, index) => {
        const id = `request-${round}-${index}`;
        await cluster.pass(index * 5);
        answers.set(id, await send(cluster, id, request));
      });
      await Promise.all(calls);
      // Nodes compare their verdicts with the leader's, and only then finish their snapshots.
      await cluster.pass(500);
      // A faulty snapshot has no effect until a node starts from it.
      cluster.kill(restarted);
      await checkNodes(cluster, answers);
      totals.failures += armed.happened.size;
    }
    totals.snapshots += cluster.reached.get("snapshot/written") ?? 0;
  } finally {
    await cluster.end();
  }
}

/** Retries on the current leader until the machine answers. */
function send(cluster: Cluster, id: string, request: Request): Promise<Uint8Array> {
  return cluster.until(`${id} is answered`, async () => {
    const leader = cluster.node(await cluster.serves());
    const outcome = await propose(leader.channel("machine"), id, request);
    if (outcome.type === "applied") totals.applied++;
    return "result" in outcome && outcome.result;
  });
}

/** Restarts the nodes that have stopped, waits until they have caught up, and checks them all. */
async function checkNodes(cluster: Cluster, answers: Map<string, Uint8Array>): Promise<void> {
  await cluster.heal();
  const snapshots = await cluster.states(); // These include the oracle's next numbers.
  assert.deepEqual(cluster.faults, []);
  const first = cluster.node(1).machines.machine;
  for (const id of cluster.ids) {
    const { machine } = cluster.node(id).machines;
    assert.deepEqual(describeState(machine), describeState(first));
    checkAnswers(machine, answers);
  }
  assert.ok(
    new Set(snapshots).size === 1,
    "the nodes' snapshots differ: check that later commands cannot change what capture() returns",
  );
}

const { SEED = "1", RUNS = "20" } = process.env;
const anyRounds = fc.array(anyRound, { minLength: 1, maxLength: 4 });
await fc.assert(fc.asyncProperty(fc.nat(), anyRounds, runCase), {
  seed: Number(SEED),
  numRuns: Number(RUNS),
  endOnFailure: true, // Remove this to shrink a failure, which can take minutes.
});

const summary = `${totals.applied} commands, ${totals.failures} failures and ${totals.snapshots} snapshots`;
assert.ok(!Object.values(totals).includes(0), `the cases prove nothing, with ${summary}`);
console.log(`${RUNS} cases passed, with ${summary}`);
