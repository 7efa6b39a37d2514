/** A function cannot wait for its own lease, but calls that only resemble that one succeed. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";
import { property } from "../../support/property.ts";

/** A call, which the function of the previous call makes. */
const call = fc.record({
  name: fc.constantFrom("a", "b", "c"),
  isBytes: fc.boolean(),
  client: fc.constantFrom(0, 1),
  ifHeld: fc.constantFrom(undefined, "wait" as const),
  /** With "later", the previous function only schedules the call, and returns before it. */
  via: fc.constantFrom("call", "await", "timer", "later"),
  /** Whether an unrelated caller on the same client asks for the name first. */
  hasRival: fc.boolean(),
});

property(
  "a call fails immediately if an enclosing function still holds its name, and otherwise runs",
  fc.property(fc.array(call, { minLength: 2, maxLength: 5 }), async (calls) => {
    await using cluster = await FailoverCluster.start({ keeps: "file", nodes: 1 });
    const clients = [cluster.client(), cluster.client()] as const;
    const held = new Set<string>();
    const pending: Promise<unknown>[] = [];
    const rivals: Promise<unknown>[] = [];
    // A promise's callback runs in the context in which it was registered, which is outside.
    const startRival = calls.map(({ client, name }) => {
      let start = (): void => undefined;
      const started = new Promise<void>((resolve) => {
        start = resolve;
      });
      const rival = started.then(() =>
        clients[client].withLease(name, () => expect(held).not.toContain(name)),
      );
      return () => {
        rivals.push(rival);
        start();
      };
    });

    async function run(index: number): Promise<void> {
      const next = calls[index];
      if (next === undefined) return;
      const { name, isBytes, client, ifHeld, hasRival } = next;
      if (hasRival) {
        startRival[index]?.();
        await cluster.pass(50);
      }
      const isNested = held.has(name);
      const began = cluster.now;
      const result = clients[client].withLease(
        isBytes ? Buffer.from(name) : name,
        { ifHeld },
        async () => {
          held.add(name);
          await continueWith(index + 1);
          held.delete(name);
        },
      );
      if (!isNested) return result;
      await expect(Promise.race([result, cluster.pass(1_000)])).rejects.toThrow(
        new RegExp(`^TSO_LEASE_HELD: .*inside the function that holds the lease "${name}"`),
      );
      expect(cluster.now - began).toBeLessThan(100);
      return continueWith(index + 1, "call");
    }

    async function continueWith(index: number, via = calls[index]?.via): Promise<void> {
      if (via === "later") return void pending.push(cluster.pass(30_000).then(() => run(index)));
      if (via === "timer") {
        return new Promise((resolve) => cluster.timers.after(20, () => resolve(run(index))));
      }
      if (via === "await") await clients[0].getTs();
      return run(index);
    }

    // A storage is disabled while no function runs, which would hide a stale context.
    void clients[0]
      .withLease(
        "unrelated",
        ({ signal }) => new Promise((end) => signal.addEventListener("abort", end)),
      )
      .catch(() => undefined);
    await run(0);
    for (const each of pending) await each;
    await Promise.all(rivals);
  }),
  { runs: 200 },
);

test("a function cannot take its own lease over", async () => {
  await using cluster = await FailoverCluster.start({ keeps: "file", nodes: 1 });
  const client = cluster.client();
  const nested = client.withLease("job", () =>
    client.withLease("job", { ifHeld: "take-over" }, () => undefined),
  );
  await expect(nested).rejects.toThrow("not re-entrant");
});

test("a function that has lost its lease can acquire it again", async () => {
  await using cluster = await FailoverCluster.start({ keeps: "file", nodes: 1 });
  const client = cluster.client();
  const tokens: bigint[] = [];
  const outer = client.withLease("job", async ({ id, signal }) => {
    await client.releaseLease(id);
    await cluster.until("the loss is noticed", () => signal.aborted);
    tokens.push(id, await client.withLease("job", ({ token }) => token));
  });
  await expect(outer).rejects.toMatchObject({ code: "TSO_LEASE_LOST" });
  expect(new Set(tokens).size).toBe(2);
});
