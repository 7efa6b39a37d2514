/** Arguments with which a JavaScript caller believes to pass a claim. */
import { expect, test } from "vitest";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";

/** Resolves with the error or "granted", and the number of blocks that the node granted. */
async function outcomeOf(call: (client: OracleClient) => Promise<unknown>) {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0, sessions: true });
  world.lead("a:1");
  const result = call(OracleClient.inWorld(["a:1"], {}, world)).then(() => "granted", String);
  await world.run(100);
  return [await result, world.blocks.size];
}

const NAMES = [
  ...["claimId", "claim_id", "claimID", "claimKey", "Claim", "claim ", "claims"],
  ...["clam", "cliam", "calim", "claime", "klaim", "cliamId"],
  ...["idempotencyKey", "idempotency_key", "Idempotency-Key", "idempotencyToken"],
];
const request = { key: "k", count: 1 };
const refused = (text: string) => [expect.stringMatching(`TSO_INVALID_ARGUMENT: .*${text}`), 0];

test.each([
  ...["order-1", 4711, 4711n].map((options) => [options, "takes an object"] as const),
  ...NAMES.map((name) => [{ [name]: "order-1", deadlineMs: 50 }, name] as const),
  [{ claim: undefined, claimId: "order-1" }, "claimId"] as const,
  [{ since: 1, claimId: "order-1" }, "claimId"] as const,
])("the options %o are refused, and nothing is taken", async (options, named) => {
  const expected = refused(`(${named})`);
  expect(await outcomeOf((client) => client.getSeq("k", 1, options as never))).toEqual(expected);
  expect(await outcomeOf((client) => client.getSeqBatch([request], options as never))).toEqual(
    expected,
  );
});

test.each(["claim", ...NAMES])("%j in a request of a batch is refused", async (name) => {
  const requests = [request, { key: "second", count: 1, [name]: "order-1" }];
  expect(await outcomeOf((client) => client.getSeqBatch(requests))).toEqual(refused(name));
});

test("a request with another claim than its batch is refused", async () => {
  const requests = [{ ...request, claim: "order-2" }];
  expect(await outcomeOf((client) => client.getSeqBatch(requests, { claim: "order-1" }))).toEqual(
    refused("one idempotency key"),
  );
});
