/** Real clients that abort calls at random, on a simulated cluster with room for few sessions. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { OracleClient } from "../../../src/client/oracle-client.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";
import { property } from "../../support/property.ts";

/** Returns the number, or the error of a call that was aborted after `ms`. */
async function abortAfter(cluster: FailoverCluster, client: OracleClient, ms: number) {
  const abort = new AbortController();
  void cluster.pass(ms).then(() => abort.abort("aborted"));
  return client.getSeq("aborted", 1, { signal: abort.signal }).then(
    ({ start }) => start,
    (error: OracleError | "aborted") => error,
  );
}

let abortedInFlight = 0;

property(
  "no client starves, and no number or error.claim is answered twice",
  fc.property(
    fc.nat(),
    fc.integer({ min: 1, max: 6 }),
    fc.constantFrom("log" as const, "file" as const),
    async (seed, maxSessions, keeps) => {
      const prng = createPrng(seed);
      const nodes = keeps === "log" ? 3 : 1;
      const server = { claims: { maxSessions } };
      const cluster = await FailoverCluster.start({ seed, keeps, nodes, server });
      try {
        const numbers: bigint[] = [];
        const claims: string[] = [];
        let unknown = 0;
        const abortAtRandom = async (client: OracleClient) => {
          for (let calls = 0; calls < 20; calls++) {
            const result = await abortAfter(cluster, client, 30 * prng.next());
            if (typeof result === "bigint") {
              numbers.push(result);
            } else if (result !== "aborted") {
              expect(result.code).toBe("TSO_OUTCOME_UNKNOWN");
              unknown += 1;
              abortedInFlight += 1;
              if (result.claim !== undefined) claims.push(result.claim);
            }
          }
        };
        const patient: bigint[] = [];
        const takePatiently = async (client: OracleClient) => {
          for (let calls = 0; calls < 10; calls++) {
            patient.push((await client.getSeq("patient", 1, { deadlineMs: 1_000 })).start);
            await cluster.pass(40 * prng.next());
          }
        };
        const a = cluster.client();
        const b = cluster.client();
        await Promise.all([
          ...[a, a, a, b].map(abortAtRandom),
          ...[a, cluster.client(), cluster.client()].map(takePatiently),
        ]);
        expect(patient.map(Number).sort((x, y) => x - y)).toEqual([...Array(30).keys()]);

        for (const claim of claims) {
          await b.getSeq("aborted", 1, { claim }).then(
            ({ start }) => {
              numbers.push(start);
              unknown -= 1;
            },
            // "Aborted calls do not block other clients": frequent aborts make a claim expire
            // sooner.
            (error) => expect(error.code).toBe("TSO_CLAIM_FORGOTTEN"),
          );
        }
        expect(new Set(numbers).size).toBe(numbers.length);
        const { start: next } = await b.getSeq("aborted");
        expect(Number(next) - numbers.length).toBeLessThanOrEqual(unknown);

        // A new client still gets a session, so its aborted call can be settled.
        const late = cluster.client();
        await late.getSeq("patient");
        expect(await abortAfter(cluster, late, 0.05)).toHaveProperty("claim");
      } finally {
        await cluster.end();
      }
    },
  ),
  {
    runs: 30,
    afterRuns: (numRuns) => {
      expect(abortedInFlight).toBeGreaterThanOrEqual(numRuns);
    },
  },
);

test("an evicted error.claim is refused and takes no number", async () => {
  const cluster = await FailoverCluster.start({ server: { claims: { maxSessions: 5 } } });
  try {
    const client = cluster.client();
    const claims: string[] = [];
    for (let calls = 0; calls < 8; calls++) {
      await client.getSeq("other");
      const error = await abortAfter(cluster, client, 0.05);
      claims.push((error instanceof OracleError && error.claim) || "");
      await cluster.pass(100);
    }
    const settled = [];
    for (const claim of claims) {
      settled.push(await client.getSeq("aborted", 1, { claim }).catch(({ code }) => ({ code })));
    }
    expect(settled).toMatchObject([
      ...Array(4).fill({ code: "TSO_CLAIM_FORGOTTEN" }),
      ...[4n, 5n, 6n, 7n].map((start) => ({ start })),
    ]);
    expect(await client.getSeq("aborted")).toMatchObject({ start: 8n });
  } finally {
    await cluster.end();
  }
});
