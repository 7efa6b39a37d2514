/** The validation of a `ClaimSeq` call, whose requests this package's client always gets right. */
import { expect, test } from "vitest";
import {
  type ClaimedBlocks,
  NodeServiceDefinition,
  type SessionRequest,
} from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { methodCodecs } from "../../../src/lib/grpc/method-codec.ts";
import { BATCH_MAX } from "../../../src/oracle/rules/batches.ts";
import { nodeMethods } from "../../../src/server/rpc/node-service.ts";
import { startServing } from "../../support/oracle/serving.ts";
import { callMethod } from "../../support/wire/fake-call.ts";

const { claimSeq } = methodCodecs(NodeServiceDefinition);
const NUMBER_MAX = BigInt(Number.MAX_SAFE_INTEGER);

function inSession(change: Partial<SessionRequest> = {}): ClaimedBlocks {
  const session = { id: 1n, serial: 5n, done: 0n, ...change };
  return { blocks: [{ key: "a", count: 1 }], claim: "", session };
}

const repeat = (length: number) => Array.from({ length }, () => inSession());

async function call(requests: ClaimedBlocks[]) {
  const { serving } = await startServing();
  const methods = nodeMethods(serving, { version: "0", startedAtMs: 0 });
  return callMethod(methods, "ClaimSeq", claimSeq.encodeRequest({ requests }));
}

test.each<readonly [string, ClaimedBlocks[], string]>([
  ["no requests", [], "got 0"],
  ["too many requests", repeat(BATCH_MAX.requests + 1), `got ${BATCH_MAX.requests + 1}`],
  ["a claim and a session", [{ ...inSession(), claim: "order-1" }], "order-1"],
  ["session 0", [inSession({ id: 0n })], "id 0"],
  ["a session ID above 53 bits", [inSession({ id: NUMBER_MAX + 1n })], `id ${NUMBER_MAX + 1n}`],
  ["a serial above 53 bits", [inSession({ serial: NUMBER_MAX + 1n })], `serial ${NUMBER_MAX + 1n}`],
  ["`done` equal to the serial", [inSession({ done: 5n })], "done 5"],
  ["`done` above the serial", [inSession({ done: 6n })], "done 6"],
])("ClaimSeq refuses a call with %s", async (_, requests, value) => {
  expect(await call(requests)).toMatchObject({
    code: Status.INVALID_ARGUMENT,
    details: expect.stringContaining(value),
  });
});

test.each<readonly [string, ClaimedBlocks[]]>([
  ["the most requests", repeat(BATCH_MAX.requests)],
  ["the highest session ID and serial", [inSession({ id: NUMBER_MAX, serial: NUMBER_MAX })]],
  ["`done` just below the serial", [inSession({ done: 4n })]],
])("ClaimSeq accepts a call with %s", async (_, requests) => {
  expect(await call(requests)).toMatchObject({ code: Status.OK });
});
