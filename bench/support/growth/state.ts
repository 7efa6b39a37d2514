/** The application of the benchmark of growth, and the data that fills it. */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as App from "../../../src/app/index.ts";
import type * as Server from "../../../src/server/index.ts";

/** Nine tenths of each default limit, or 100,000. A small state still fills a listing's page. */
export const SIZES = {
  small: { items: 1_000, leases: 1_100, sessions: 10, names: 2 },
  full: { items: 100_000, leases: 9_000, sessions: 90_000, names: 230 },
};
type Counts = (typeof SIZES)["small"];

/** Outlasts the benchmark, so that nothing has to renew the stored leases. */
const TTL_MS = 3_600_000;
const ROW = "v".repeat(100);
const BATCH = 1_000;

export type Filled = Awaited<ReturnType<typeof startFilled>>;

/** Starts a node with an archive and all ports, from the library of a built checkout. */
export async function startFilled(counts: Counts, directory: string, checkout: string) {
  const load = (name: string) =>
    import(pathToFileURL(join(checkout, `dist/${name}/index.js`)).href);
  const app: typeof App = await load("app");
  const { createToken }: typeof Server = await load("server");
  const { token, hash } = createToken();
  const all = { take: [""], leases: [""], call: { shop: true as const }, admin: true };
  const users = countTo(counts.items).map((at) => [
    `user-${at}`,
    { tokens: [createToken().hash], take: [`tenant-${at}`] },
  ]);
  const ignore = (): void => undefined;
  const machine = defineShop(app, counts);
  const node = await app.startNode({
    init: true,
    directory: join(directory, "data"),
    archive: { directory: join(directory, "archive") },
    machines: { shop: machine, idle: machine },
    expose: { shop: ["put", "get"] },
    access: { ...Object.fromEntries(users), bench: { tokens: [hash], ...all } },
    oracle: { listen: "127.0.0.1:0", httpListen: "127.0.0.1:0", leaseTtlCeilingMs: 2 * TTL_MS },
    monitoring: { listen: "127.0.0.1:0" },
    deadlineMs: 120_000,
    logger: { debug: ignore, info: ignore, warn: ignore, error: console.error },
  });
  const filled = { node, token, counts, load };
  await fillMachine(filled);
  await fillOracle(filled);
  await node.archived();
  return filled;
}

function defineShop({ defineMachine, table }: typeof App, { names }: Counts) {
  const indexes = countTo(names - 1).map((at) => [`by${at}`, ["tag"]]);
  const state = {
    rows: table<number, { text: string; group: number }>().indexed({ byGroup: ["group"] }),
    tags: table<number, { tag: number }>().indexed(Object.fromEntries(indexes)),
  };
  return defineMachine({
    state,
    feed: {},
    commands: {
      put({ rows }, key: number, tx) {
        rows.set(key, { text: ROW, group: key % 10 });
        return tx.nextNumber("shop");
      },
    },
    queries: { get: ({ rows }, key: number) => rows.get(key) },
  });
}

type Parts = { readonly node: App.AppNode<Machines>; readonly counts: Counts };
export type Machines = Record<"shop" | "idle", ReturnType<typeof defineShop>>;

/** Rows, claims, sessions and the feed. The consumers of `shop` are stopped, and those of `idle` run. */
async function fillMachine({ node, counts }: Parts): Promise<void> {
  const alongside = countTo(counts.names).map((at) => `consumer-${at}`);
  const options = { rebuild: () => undefined, alongside };
  const consumers = alongside.map((name) => node.consume("shop", name, () => undefined, options));
  for (const name of alongside) node.consume("idle", name, () => undefined, options);
  await node.waitFor(() =>
    node
      .status()
      .machines.every(
        ({ consumers }) => consumers.filter(({ cursor }) => cursor).length === counts.names,
      ),
  );
  await Promise.all(consumers.map((consumer) => consumer.close()));
  await repeat(counts.items, (at) => node.machines.shop.put(at, { claim: `order-${at}` }));
  const hosted = node.parts.application.machines.get("shop");
  const { clusterId = "" } = node.status();
  const limits = { deadlineMs: 120_000, signal: undefined };
  await repeat(counts.sessions, async (at) =>
    hosted?.changeSessions({ type: "open", clusterId, user: `user-${at}` }, limits),
  );
}

/** Keys, claims, sessions and leases. Half of the leases are superseded. */
async function fillOracle({ node, counts }: Parts): Promise<void> {
  const { oracle } = node;
  await repeat(counts.items, (at) => oracle.getSeq(`tenant-${at}/invoices`, 1));
  await repeat(counts.items, (at) => oracle.getSeq("claimed", 1, { claim: `order-${at}` }));
  await repeat(BATCH, (at) => oracle.getSeq("listed", 1, { claim: `order-${at}` }));
  await repeat(counts.sessions, async () => check(await node.server.serving.claims.openSession()));
  // The running consumers hold the others.
  const holders = countHolders(counts);
  for (const holderEpoch of [1n, 2n]) {
    await repeat(holders, (at) =>
      oracle.acquireLease(`held-${at}`, { holderEpoch, ttlMs: TTL_MS }),
    );
  }
  await queueWaiters({ node, counts });
}

/** Gives waiters a place for the stored leases. They do not poll, which would be a load of its own. */
export async function queueWaiters({ node, counts }: Parts): Promise<void> {
  const wait = async (at: number) => {
    const holder = Buffer.from(`held-${at % countHolders(counts)}`);
    const request = { holder, holderEpoch: BigInt(10 + at), ttlMs: 10_000n, waitMs: 1 };
    check(await node.server.serving.acquireExclusiveLease(request));
  };
  await repeat(counts.leases, wait);
}

function countHolders({ leases, names }: Counts): number {
  return Math.floor((leases - names) / 2);
}

function check(answer: { readonly ok: boolean }): void {
  if (!answer.ok) throw new Error(`the state could not be filled: ${JSON.stringify(answer)}`);
}

async function repeat(count: number, call: (at: number) => Promise<unknown>): Promise<void> {
  for (let from = 0; from < count; from += BATCH) {
    await Promise.all(countTo(Math.min(BATCH, count - from)).map((at) => call(from + at)));
  }
}

function countTo(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at);
}
