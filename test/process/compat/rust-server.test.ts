/**
 * Rust tsoracle serves only `tsoracle.v1`. Against such a server, each of the client's calls works,
 * or fails with an error that names the missing feature, and allocates nothing.
 */
import { afterEach, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { Holder, Orders, TTL_MS, takeToken, toArray } from "../../support/client/obvious-uses.ts";
import { PATIENCE_MS, Resources } from "../../support/oracle/deployments.ts";
import { addressOf, serve } from "../../support/oracle/served.ts";
import { AlteringProxy } from "../../support/wire/altering-proxy.ts";

const KEY = "invoices";
const NAME = "worker";

type Call = (client: OracleClient) => Promise<unknown>;

/** The calls that need a method outside `tsoracle.v1`. */
const NODE_CALLS: Readonly<Record<string, Call>> = {
  listLeases: (client) => toArray(client.listLeases()),
  "getSeq with first": (client) => client.getSeq(KEY, 1, { first: 1n }),
  "getSeq with first and a claim": (client) => client.getSeq(KEY, 1, { first: 1n, claim: "a" }),
  acquireLease: (client) => client.acquireLease(NAME),
  withLease: (client) => client.withLease(NAME, () => undefined),
  "withLease that fails": (client) => takeToken(client, NAME),
  "withLease that waits": (client) => new Holder(client, NAME, "wait").release(),
  "numbering with first": (client) => assignOne(client, { first: 1n }),
  initSeq: (client) => client.initSeq(KEY, 1n),
  peekSeq: (client) => client.peekSeq(KEY),
  listSeqs: (client) => toArray(client.listSeqs()),
  listClaims: (client) => toArray(client.listClaims(KEY)),
  numbering: (client) => assignOne(client, {}),
  audit: (client) => new Orders(KEY, 1).audit(client),
};

const resources = new Resources();
afterEach(() => resources.close());

test("a server with only tsoracle.v1 refuses them all, and receives no allocation", async () => {
  const { server } = await resources.add(serve({ startMs: Date.now() }));
  const proxy = await resources.add(AlteringProxy.open(addressOf(server)));
  await using client = OracleClient.connect(proxy.address, { deadlineMs: PATIENCE_MS });
  for (const [name, call] of Object.entries(NODE_CALLS)) {
    // A call that was retried until its deadline would have another code.
    await expect(call(client), name).rejects.toMatchObject({
      code: "TSO_SERVER_ERROR",
      outcome: "not-applied",
      message: expect.stringMatching(/this server does not support \w/),
    });
  }
  expect([...proxy.calls.keys()].filter((method) => method !== "getTs")).toEqual([]);

  await expect(client.acquireLease(NAME)).rejects.toThrow(/"take-over".*holderEpoch/);
  await client.acquireLease(NAME, { holderEpoch: 0n });
  const take = () =>
    client.withLease(NAME, { ifHeld: "take-over", ttlMs: TTL_MS }, ({ token }) => token);
  const token = await take();
  expect(await take()).toBeGreaterThan(token);
});

function assignOne(client: OracleClient, options: { readonly first?: bigint }): Promise<bigint> {
  return new Orders(KEY, 1).numbering(client, options).assign({ id: "order-0", key: KEY });
}
