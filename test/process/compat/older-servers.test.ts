/**
 * Against an older server, each of the client's calls works, or fails with an error that names the
 * missing feature, and allocates nothing.
 */
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { Holder, Orders, TTL_MS, takeToken, toArray } from "../../support/client/obvious-uses.ts";
import { PATIENCE_MS, Resources } from "../../support/oracle/deployments.ts";
import { addressOf, serve } from "../../support/oracle/served.ts";
import { NODES, type NodeNumber, OracleCluster } from "../../support/processes/oracle-cluster.ts";
import { runInstead, unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { isNightly } from "../../support/seeds.ts";
import { until } from "../../support/until.ts";
import { AlteringProxy } from "../../support/wire/altering-proxy.ts";

const KEY = "invoices";
const NAME = "worker";

type Call = (client: OracleClient) => Promise<unknown>;

/** The calls that need a method which came after the second 0.1.0. */
const NEWER_CALLS: Readonly<Record<string, Call>> = {
  listLeases: (client) => toArray(client.listLeases()),
  "getSeq with first": (client) => client.getSeq(KEY, 1, { first: 1n }),
  "getSeq with first and a claim": (client) => client.getSeq(KEY, 1, { first: 1n, claim: "a" }),
  "withLease that fails": (client) => takeToken(client, NAME),
  "withLease that waits": (client) => new Holder(client, NAME, "wait").release(),
  "numbering with first": (client) => assignOne(client, { first: 1n }),
};

/** The calls that need `tsoracle.node.v1`. */
const NODE_CALLS: Readonly<Record<string, Call>> = {
  initSeq: (client) => client.initSeq(KEY, 1n),
  peekSeq: (client) => client.peekSeq(KEY),
  listSeqs: (client) => toArray(client.listSeqs()),
  listClaims: (client) => toArray(client.listClaims(KEY)),
  numbering: (client) => assignOne(client, {}),
  audit: (client) => new Orders(KEY, 1).audit(client),
};

const resources = new Resources();
const processes = new Processes();
let released: string;
beforeAll(() => {
  released = unpackReleasedBuild(processes.directory(), "oracle-6");
});
afterEach(() => resources.close());
afterAll(() => processes.end());

test("a server with only tsoracle.v1 refuses them all, and receives no allocation", async () => {
  const { server } = await resources.add(serve({ startMs: Date.now() }));
  const proxy = await resources.add(AlteringProxy.open(addressOf(server)));
  const client = await connect([proxy.address]);
  await expectUnsupported(client, { ...NEWER_CALLS, ...NODE_CALLS });
  expect([...proxy.calls.keys()].filter((method) => method !== "getTs")).toEqual([]);
  await expectTokensRise(client);
});

describe("the second 0.1.0", () => {
  test("refuses the calls that it lacks, allocates nothing, and answers the others", async () => {
    const client = await serveFile(join(processes.directory(), "data"), released);
    await expectUnsupported(client, NEWER_CALLS);
    expect(await toArray(client.listSeqs())).toEqual([]);
    // A lease from `withLease` has a higher holder epoch, and would fence this request.
    await client.releaseLease((await client.acquireLease(NAME, { holderEpoch: 0n })).id);

    await client.initSeq(KEY, 1n);
    const orders = new Orders(KEY, 2);
    await orders.numbering(client).sweep();
    expect([...orders.numbers.values()].sort()).toEqual([1n, 2n]);
    const sequence = { key: KEY, first: 1n, next: 3n };
    expect(await client.peekSeq(KEY)).toMatchObject(sequence);
    expect(await toArray(client.listSeqs())).toMatchObject([sequence]);
    expect(await toArray(client.listClaims(KEY))).toHaveLength(2);
    expect(await orders.audit(client)).toMatchObject({ status: "complete" });
    await expectTokensRise(client);
  });

  test("opens a directory on which all calls were used", async () => {
    const directory = join(processes.directory(), "data");
    const server = await processes.serve(directory);
    const writer = await connect([server.address]);
    await writer.initSeq("orders", 1_000n);
    expect(await assignOne(writer, { first: 1n })).toBe(1n);
    await takeToken(writer, NAME);
    const token = await new Holder(writer, NAME, "wait").token;
    await server.kill();

    const client = await serveFile(directory, released);
    expect(await client.getSeq("orders")).toMatchObject({ start: 1_000n });
    expect(await assignOne(client, {})).toBe(1n);
    expect(await client.getSeq(KEY)).toMatchObject({ start: 2n });
    expect(await client.renewLease(token)).toMatchObject({ id: token });
  });

  test.runIf(isNightly)(
    "shares a cluster with this release, and a lease survives leaders of both",
    async () => {
      const cluster = await resources.add(MixedCluster.start());
      const one = await connect(cluster.endpoints);
      const other = await connect(cluster.endpoints);
      await cluster.elect("present");
      expect(await one.getSeq("tenant", 1, { first: 1n })).toMatchObject({ start: 1n });
      const holder = new Holder(one, "held", "fail");
      const token = await holder.token;
      const waiter = new Holder(other, "held", "wait");

      await cluster.elect("released");
      await expect(waiter.token).rejects.toMatchObject({ message: UNSUPPORTED.message });
      await expectUnsupported(other, NEWER_CALLS);
      expect(await other.getSeq("tenant")).toMatchObject({ start: 2n });
      expect(await other.renewLease(token)).toMatchObject({ id: token });

      await cluster.elect("present");
      expect(await other.peekSeq(KEY)).toBeUndefined();
      expect(await toArray(other.listLeases())).toMatchObject([{ id: token, isSuperseded: false }]);
      await expect(takeToken(other, "held")).rejects.toMatchObject({ code: "TSO_LEASE_HELD" });
      await one.getTs(); // A release has little time to find the leader.
      await holder.release();
      expect(await new Holder(other, "held", "wait").release()).toBeGreaterThan(token);
      expect(await other.getSeq(KEY, 1, { first: 1n })).toMatchObject({ start: 1n });
      expect(await other.getSeq("tenant", 1, { first: 1n })).toMatchObject({ start: 3n });

      // A follower that lacks a method does not redirect its callers.
      for (const call of Object.values(NEWER_CALLS)) {
        await call(await connect(cluster.olderEndpoints));
      }
    },
    240_000,
  ); // up to five restarts, each of which waits until all nodes are in step
});

/** A call that was retried until its deadline would have another code. */
const UNSUPPORTED = {
  code: "TSO_SERVER_ERROR",
  outcome: "not-applied",
  message: expect.stringMatching(/this server does not support \w/),
};

async function expectUnsupported(
  client: OracleClient,
  calls: Readonly<Record<string, Call>>,
): Promise<void> {
  for (const [name, call] of Object.entries(calls)) {
    await expect(call(client), name).rejects.toMatchObject(UNSUPPORTED);
  }
}

async function expectTokensRise(client: OracleClient): Promise<void> {
  const take = () => client.withLease(NAME, { ttlMs: TTL_MS }, ({ token }) => token);
  const token = await take();
  expect(await take()).toBeGreaterThan(token);
}

function assignOne(client: OracleClient, options: { readonly first?: bigint }): Promise<bigint> {
  return new Orders(KEY, 1).numbering(client, options).assign({ id: "order-0", key: KEY });
}

function connect(endpoints: readonly string[]): Promise<OracleClient> {
  return resources.add(OracleClient.connect(endpoints, { deadlineMs: PATIENCE_MS }));
}

async function serveFile(directory: string, command: string): Promise<OracleClient> {
  const server = await processes.serve(directory, ["--no-metrics"], {
    wrapper: runInstead(command),
  });
  await resources.add({ close: () => server.kill() });
  return connect([server.address]);
}

type Release = "released" | "present";

/** Three nodes, of which at least one runs each release whenever `elect` has returned. */
class MixedCluster {
  readonly #nodes: OracleCluster;
  readonly #releases: Record<NodeNumber, Release>;

  private constructor(nodes: OracleCluster, releases: Record<NodeNumber, Release>) {
    this.#nodes = nodes;
    this.#releases = releases;
  }

  static async start(): Promise<MixedCluster> {
    const releases: Record<NodeNumber, Release> = { 1: "present", 2: "present", 3: "released" };
    const nodes = await OracleCluster.start({
      // With long timeouts, a busy machine causes no election.
      args: ["--no-metrics", "--tick-interval", "50ms"],
      command: (node) => (releases[node] === "released" ? released : undefined),
    });
    return new MixedCluster(nodes, releases);
  }

  get endpoints(): readonly string[] {
    return this.#nodes.endpoints;
  }

  get olderEndpoints(): readonly string[] {
    const older = NODES.filter((node) => this.#releases[node] === "released");
    return this.endpoints.filter((_, at) => older.some((node) => node === at + 1));
  }

  /** Puts both followers on `release`, and restarts the leader, so that one of them takes over. */
  async elect(release: Release): Promise<void> {
    await this.#nodes.waitForCatchUp();
    for (;;) {
      const leader = await until("a node leads", () => this.#nodes.leader());
      if (this.#releases[leader] === release) return;
      for (const node of NODES) {
        if (node === leader || this.#releases[node] === release) continue;
        this.#releases[node] = release;
        await this.#nodes.restartInTurn(node);
      }
      await this.#nodes.restartInTurn(leader);
    }
  }

  close(): Promise<void> {
    return this.#nodes.end();
  }
}
