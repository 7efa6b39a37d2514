/** A waiter whose servers do not all support exclusive leases. */
import { expect, test } from "vitest";
import { codecOf } from "../../../src/client/connection/grpc-transport.ts";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import { AcquireExclusiveLeaseResponse } from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";

const GRANT = AcquireExclusiveLeaseResponse.encode({
  granted: true,
  created: false,
  epoch: { hi: 0n, lo: 1n },
  lease: {
    id: 7n,
    holder: Buffer.from("job"),
    holderEpoch: 1n,
    superseded: false,
    ttlMs: 10_000n,
    tsUpperBound: 7n,
    expiresAtMs: 7n,
  },
}).finish();

/** Waits for a lease while the first `refusals` requests for it reach a node of an old release. */
async function wait(refusals: number): Promise<PromiseSettledResult<bigint>> {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0.5 });
  world.lead("a:1");
  const { send } = world.transport;
  let requests = 0;
  world.transport.send = (endpoint, method, request, done) => {
    if (method === "getTs" || method === "releaseLease") {
      return send(endpoint, method, request, done);
    }
    const isGranted = method === "acquireExclusiveLease" && ++requests > refusals;
    const code = method === "peekSeq" ? Status.NOT_FOUND : Status.UNIMPLEMENTED;
    return world.at(world.now + 1, () =>
      done(
        isGranted
          ? { type: "answer", value: codecOf(method).decodeResponse(GRANT), hint: undefined }
          : { type: "status", code, details: "scripted", hint: undefined },
      ),
    );
  };
  const client = OracleClient.inWorld(["a:1"], {}, world);
  const results = Promise.allSettled([
    client.withLease("job", { ifHeld: "wait", deadlineMs: 5_000 }, ({ token }) => token),
  ]);
  await world.run(10_000);
  expect(requests).toBeLessThanOrEqual(3);
  return (await results)[0];
}

test("a waiter looks for the leader when a follower lacks the method", async () => {
  expect(await wait(1)).toMatchObject({ value: 7n });
});

test("a waiter fails when the leader lacks the method", async () => {
  expect(await wait(Number.POSITIVE_INFINITY)).toMatchObject({
    reason: { code: "TSO_SERVER_ERROR", outcome: "not-applied" },
  });
});
