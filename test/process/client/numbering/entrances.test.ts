/** What callers of each interface experience with a missing ID, and at the limit of claims. */
import { Client, credentials } from "@grpc/grpc-js";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { OracleClient } from "../../../../src/client/index.ts";
import {
  ClaimSeqRequest,
  ClaimSeqResponse,
} from "../../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { takeBlocks } from "../../../../src/oracle/blocks.ts";
import { addressOf, serve } from "../../../support/oracle/served.ts";
import { reservePort } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

test.each([
  "undefined",
  "order-undefined",
  "order-null",
  "null",
  "<nil>",
  "[object Promise]",
  "00000000-0000-0000-0000-000000000000",
])("every entrance refuses the claim %s, and no other request of its batch", async (claim) => {
  const { server, close } = await serve({ httpListen: "127.0.0.1:0" });
  onTestFinished(close);
  const client = OracleClient.connect(addressOf(server));
  onTestFinished(() => client.close());
  const block = { key: "k", count: 1 };
  const reason = /missing or unconverted ID/;
  expect(() => takeBlocks({ ...block, claim })).toThrow(reason);
  await expect(client.getSeq("k", 1, { claim, first: 7n })).rejects.toThrow(reason);
  await expect(client.getSeqBatch([block], { claim })).rejects.toThrow(reason);
  for (const request of [
    keyed(claim),
    keyed(`"${claim}"`),
    { body: JSON.stringify({ claim, first: 7 }) },
  ]) {
    expect(await post(server.httpAddress, request)).toMatchObject({
      status: 400,
      detail: expect.stringMatching(reason),
    });
  }
  expect(await claimRaw(addressOf(server), ["annulled", claim, "order-17/null"])).toMatchObject([
    { starts: [7n] },
    { refusal: { code: Status.INVALID_ARGUMENT, message: expect.stringMatching(reason) } },
    { starts: [8n] },
  ]);
});

test("the flags that a full server recommends let callers continue unchanged", async () => {
  const directory = processes.directory();
  const http = `127.0.0.1:${await reservePort()}`;
  const start = async (flags: readonly string[]) => {
    const server = await processes.serve(directory, ["--http-listen", http, ...flags]);
    const client = OracleClient.connect(server.address);
    await client.getTs().finally(() => client.close());
    return server;
  };
  const full = await start(["--claims-max", "1"]);
  await post(http, keyed("a"));
  const { status, detail } = await post(http, keyed("b"));
  expect(status).toBe(409);
  full.child.kill();
  const advice = String(detail).slice(String(detail).indexOf("--"));
  expect((await full.ended).stderr).toContain(advice);

  const flags = advice.replace("<time>", "1h").match(/--[a-z-]+( \d\w*)?/g) ?? [];
  expect(flags).toContain("--claim-retention 1h");
  await start(flags.flatMap((flag) => flag.split(" ")));
  expect(await post(http, keyed("a"))).toMatchObject({ start: "0", known: true });
  for (const known of [false, true]) {
    expect(await post(http, keyed("b"))).toMatchObject({ start: "1", known });
  }
});

function keyed(claim: string): RequestInit {
  return { headers: { "Idempotency-Key": claim } };
}

async function post(
  address: string | undefined,
  request: RequestInit,
): Promise<Record<string, unknown>> {
  const response = await fetch(`http://${address}/v1/sequences/k/next`, {
    method: "POST",
    ...request,
  });
  return JSON.parse(await response.text());
}

function claimRaw(address: string, claims: readonly string[]): Promise<unknown> {
  const client = new Client(address, credentials.createInsecure());
  onTestFinished(() => client.close());
  const blocks = [{ key: "k", count: 1 }];
  return new Promise((resolve, reject) =>
    client.makeUnaryRequest(
      "/tsoracle.node.v1.NodeService/ClaimSeq",
      (request: ClaimSeqRequest) => Buffer.from(ClaimSeqRequest.encode(request).finish()),
      (bytes) => ClaimSeqResponse.decode(bytes),
      { requests: claims.map((claim) => ({ blocks, claim, session: undefined })) },
      (error, response) => (error ? reject(error) : resolve(response?.answers)),
    ),
  );
}
