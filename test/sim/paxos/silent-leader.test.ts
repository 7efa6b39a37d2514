/** Real nodes and default clients in virtual time, with a leader that is paused. */
import { expect, test } from "vitest";
import type { OracleClient } from "../../../src/client/oracle-client.ts";
import { deriveTimeouts } from "../../../src/paxos/node/timeouts.ts";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";

/** How much longer than the election a caller may wait, in ms. */
const AFTER_ELECTION_MS = 300;
const PAUSE_MS = 30_000;
/** Further callers begin at this interval until the election is over, in ms. */
const ARRIVAL_MS = 130;

/** The longest election outlasts the client's attempt timeout. */
const CASES = [
  { electionMs: 300, nodes: 3, seed: 0 },
  { electionMs: 300, nodes: 3, seed: 1 },
  { electionMs: 300, nodes: 5, seed: 2 },
  { electionMs: 1_000, nodes: 3, seed: 3 },
  { electionMs: 2_000, nodes: 3, seed: 4 },
];

test.each(CASES)(
  "callers are served soon after a paused leader is replaced (election timeout $electionMs ms, $nodes nodes, seed $seed)",
  async ({ electionMs, seed, nodes }) => {
    await using cluster = await FailoverCluster.start({
      seed,
      nodes,
      core: { ...deriveTimeouts(electionMs).core, tickMs: 10 },
    });
    const old = await cluster.serves();
    const { id } = await cluster.client().acquireLease("holder", { ttlMs: 60_000 });
    const numbers: bigint[] = [];
    let claims = 0;
    let newest = 0n;
    const kinds: readonly ((client: OracleClient) => Promise<unknown>)[] = [
      async (client) => {
        const before = newest;
        const timestamp = await client.getTs();
        expect(timestamp).toBeGreaterThan(before);
        if (timestamp > newest) newest = timestamp;
      },
      async (client) => numbers.push((await client.getSeq("invoices")).start),
      async (client) =>
        numbers.push((await client.getSeq("invoices", 1, { claim: `order ${claims++}` })).start),
      (client) => client.renewLease(id),
    ];
    // Each kind has a separate client, so that it cannot rely on another to find the leader.
    const callers = kinds.map((call) => ({ call, client: cluster.client() }));
    for (const { call, client } of callers) await call(client);
    const endings: Promise<number>[] = [];
    let turn = 0;
    /** Calls with the client that knows the leader, and with a new one. Kinds take turns. */
    const arrive = (): void => {
      const caller = callers[turn++ % callers.length];
      if (caller === undefined) throw new RangeError("every turn has a caller");
      for (const client of [caller.client, cluster.client()]) {
        endings.push(caller.call(client).then(() => cluster.now));
      }
    };

    for (const _ of callers) arrive();
    await cluster.pass(2 + 3 * seed); // some requests are in the log, but are not yet answered
    cluster.sleep(old, PAUSE_MS);
    const pausedAt = cluster.now;
    let arrivalAt = pausedAt;
    await cluster.until("another node serves", () => {
      if (cluster.leader !== old && cluster.leader !== undefined) return true;
      if (cluster.now < arrivalAt) return false;
      arrivalAt += ARRIVAL_MS;
      arrive();
      return false;
    });
    const electedAt = cluster.now;
    const servedAt = Math.max(...(await Promise.all(endings)));

    expect(servedAt - electedAt).toBeLessThanOrEqual(AFTER_ELECTION_MS);
    expect(electedAt - pausedAt).toBeLessThan(electionMs + 200);

    // The old leader now reads the requests that were also sent to its successor.
    await cluster.heal();
    await cluster.pass(500);
    for (const { call, client } of callers) await call(client);
    expect(numbers.toSorted((a, b) => Number(a - b))).toEqual(numbers.map((_, at) => BigInt(at)));
  },
);
