/** The work of `withLease` in the client, counted in requests, errors and aborts. */
import { expect, onTestFinished, test, vi } from "vitest";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";
import { TappedClient } from "../../support/client/tapped-client.ts";

const start = () => FailoverCluster.start({ keeps: "file", nodes: 1 });

function connect(cluster: FailoverCluster) {
  const methods: string[] = [];
  const { client } = new TappedClient(cluster, {}, ({ method }) => {
    methods.push(method);
    return {};
  });
  return { client, methods };
}

test("a short success takes two requests, and creates no error and no renewal loop", async () => {
  await using cluster = await start();
  const { client, methods } = connect(cluster);
  await client.withLease("job", () => undefined);
  methods.length = 0;
  let errors = 0;
  class CountedError extends Error {
    readonly number = ++errors;
  }
  Object.setPrototypeOf(OracleError, CountedError);
  // Ending a renewal loop aborts its signal.
  const abort = vi.spyOn(AbortController.prototype, "abort");
  onTestFinished(() => {
    Object.setPrototypeOf(OracleError, Error);
    abort.mockRestore();
  });
  const lease = await client.withLease("job", (lease) => lease);
  expect(methods).toEqual(["acquireExclusiveLease", "releaseLease"]);
  expect({ errors, aborts: abort.mock.calls.length }).toEqual({ errors: 0, aborts: 0 });

  expect(lease.signal.reason).toMatchObject({ code: "TSO_LEASE_LOST" });
  expect(errors).toBe(1);
});

test("spare holder epochs are used for a second, and each only once", async () => {
  await using cluster = await start();
  const { client, methods } = connect(cluster);
  await client.acquireLease("first");
  await Promise.all(Array.from({ length: 300 }, (_, at) => client.acquireLease(`job ${at}`)));
  const epochs = [...(cluster.view?.leases() ?? [])].map(({ holderEpoch }) => holderEpoch);
  expect(new Set(epochs).size).toBe(301);
  await cluster.pass(1_000);
  methods.length = 0;
  await client.acquireLease("late");
  expect(methods).toEqual(["getTs", "acquireExclusiveLease"]);
});

test("a waiter needs no renewal to begin, and still has its whole time to live", async () => {
  await using cluster = await start();
  const { id } = await cluster.client().acquireLease("job");
  const { client, methods } = connect(cluster);
  const waiting = client.withLease("job", async (lease) => {
    const before = [...methods];
    cluster.kill(1);
    await cluster.pass(7_900);
    lease.assertHeld();
    return before;
  });
  await cluster.pass(2_900);
  await cluster.client().releaseLease(id);
  expect(await waiting).not.toContain("renewLease");
});
