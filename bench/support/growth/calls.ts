/** The public calls that the benchmark of growth times. */
import type { AppClient, OracleClient } from "../../../src/client/index.ts";
import type { Filled, Machines } from "./state.ts";

export interface Callers {
  readonly node: Filled["node"];
  readonly client: OracleClient;
  readonly app: AppClient<Machines>;
  /** Resolves with the body, and rejects unless the status is a success. */
  readonly http: (method: string, path: string, body?: object, claim?: string) => Promise<string>;
  readonly monitor: (path: string) => Promise<string>;
  /** A lease that is held throughout. */
  readonly leaseId: bigint;
}

/** Each call gets a number that no earlier one has had. */
export const CALLS = {
  "client-getTs": ({ client }) => client.getTs(),
  "client-getTsRange": ({ client }) => client.getTsRange(100),
  "client-getSeq": ({ client }) => client.getSeq("plain"),
  "client-getSeq-new": ({ client }, n) => client.getSeq(`new-${n}`),
  "client-getSeq-claim": ({ client }, n) => client.getSeq("claimed", 1, { claim: `new-${n}` }),
  "client-getSeq-repeat": ({ client }) => client.getSeq("claimed", 1, { claim: "order-1" }),
  "client-getSeqBatch": ({ client }) =>
    client.getSeqBatch(["plain", "other"].map((key) => ({ key, count: 1 }))),
  "client-initSeq": ({ client }, n) => client.initSeq(`created-${n}`, 1n),
  "client-peekSeq": ({ client }) => client.peekSeq("claimed"),
  "client-listSeqs": ({ client }) => readFirst(client.listSeqs()),
  "client-listClaims": ({ client }) => readFirst(client.listClaims("listed")),
  "client-listClaims-large": ({ client }) => readFirst(client.listClaims("claimed")),
  "client-lease-acquire": async ({ client }) =>
    client.releaseLease((await client.acquireLease("free")).id),
  "client-lease-with": ({ client }) => client.withLease("free", () => undefined),
  "client-lease-takeOver": ({ client }) =>
    client.withLease("free", { ifHeld: "take-over" }, () => undefined),
  "client-lease-handover": ({ client, node }) =>
    Promise.all([client, node.oracle].map((each) => each.withLease("free", () => undefined))),
  "client-lease-renew": ({ client, leaseId }) => client.renewLease(leaseId),
  "client-listLeases": ({ client }) => readFirst(client.listLeases()),
  // A change of any lease precedes each reading, as in a busy service.
  "client-getSafeFrontier": ({ client, leaseId }) =>
    client.renewLease(leaseId).then(() => client.getSafeFrontier()),
  "client-getCurrentMaxSafe": ({ client }) => client.getCurrentMaxSafe(),
  "connect-command": ({ app }, n) => app.machines.shop.put(n % 1_000),
  "connect-query": ({ app }) => app.queries.shop.get(1),
  "http-next": ({ http }, n) => http("POST", "/v1/sequences/claimed/next", {}, `new-${n}`),
  "http-sequence": ({ http }) => http("GET", "/v1/sequences/claimed"),
  "http-timestamps": ({ http }) => http("POST", "/v1/timestamps", {}),
  "http-lease": async ({ http }) => {
    const { id } = JSON.parse(await http("POST", "/v1/leases", { holder: "free", ttlMs: 10_000 }));
    await http("DELETE", `/v1/leases/${id}`);
  },
  "http-frontier": ({ http, leaseId }) =>
    http("POST", `/v1/leases/${leaseId}/renew`).then(() => http("GET", "/v1/frontier")),
  "http-command": ({ http }, n) => http("POST", "/v1/machines/shop/put", { input: n % 1_000 }),
  "node-command": ({ node }, n) => node.machines.shop.put(n % 1_000),
  "node-command-claim": ({ node }, n) => node.machines.shop.put(n % 1_000, { claim: `new-${n}` }),
  "node-command-archived": ({ node }, n) =>
    node.machines.shop.put(n % 1_000).then(() => node.archived()),
  "node-getSeq-archived": ({ node }) => node.oracle.getSeq("plain").then(() => node.archived()),
  "node-read": ({ node }) => node.read(({ shop }) => shop.rows.get(1)),
  "node-scan": async ({ node }) => readFirst((await node.scan("shop")).entries("rows")),
  "node-status": async ({ node }) => node.status(),
  "monitor-status": ({ monitor }) => monitor("/status.json"),
  "monitor-ready": ({ monitor }) => monitor("/readyz"),
  "monitor-metrics": ({ monitor }) => monitor("/metrics"),
} satisfies Record<string, (callers: Callers, n: number) => Promise<unknown>>;

export type GrowthCall = keyof typeof CALLS;
export const CALL_NAMES = Object.keys(CALLS) as GrowthCall[];

/** A listing requests only its first page for this. */
async function readFirst(items: AsyncIterable<unknown>): Promise<unknown> {
  for await (const item of items) return item;
  throw new Error("a listing is empty");
}
