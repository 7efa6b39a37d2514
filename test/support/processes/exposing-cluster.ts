/** Processes of `exposing-node.ts`, and callers of its command. Scripts use them without vitest. */
import { deepStrictEqual, strictEqual } from "node:assert";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { type AppClient, type ConnectOptions, connect } from "../../../src/client/index.ts";
import { StatusResponse_Role } from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { isEmpty } from "../first-start.ts";
import { until } from "../until.ts";
import { reservePorts } from "./ports.ts";
import type { Ledger } from "./programs/exposing-node.ts";
import type { Processes, Running } from "./server-process.ts";
import { Stubs } from "./stubs.ts";

export type LedgerClient = AppClient<{ ledger: Ledger }>;

const NODE = fileURLToPath(new URL("programs/exposing-node.ts", import.meta.url));

/** The build that a node runs, and the options that depend on it. */
export interface Build {
  readonly library: string;
  readonly expose?: object | undefined;
  readonly core?: object | undefined;
  /** Adds the hand-written machine, whose rule this is. */
  readonly minimumCents?: number | undefined;
}

export type ExposingCluster = Awaited<ReturnType<typeof createExposingCluster>>;

export const PRESENT: Build = {
  library: new URL("../../../dist/app/index.js", import.meta.url).href,
  expose: { ledger: ["issue", "count", "identify", "list", "findUser"] },
};

/** Reserves the ports of a cluster, and starts no node. `close` ends its clients and their calls. */
export async function createExposingCluster(
  processes: Processes,
  size: number,
  { oracle = {}, ...options }: Record<string, object> = {},
) {
  const root = processes.directory();
  const addresses = (await reservePorts(2 * size)).map((port) => `127.0.0.1:${port}`);
  const endpoints = addresses.splice(size);
  const peers = addresses.map((address, index) => `${index + 1}=${address}`).join();
  const nodes: Running[] = [];
  const clients: LedgerClient[] = [];
  const directoryOf = (index: number) => join(root, `${index}`);
  const launch = (index: number, { library, ...own }: Build) => {
    const settings = {
      directory: directoryOf(index),
      // The previous release would take a permit for a foreign file.
      init: index === 0 && isEmpty(directoryOf(index)),
      ...(size === 1 ? {} : { id: index + 1, peers }),
      oracle: { listen: endpoints[index], ...oracle },
      ...options,
      ...own,
    };
    const args = [library, JSON.stringify(settings)];
    const node = processes.start(args, { script: NODE, ipc: settings.minimumCents !== undefined });
    nodes[index] = node;
    return node;
  };
  const start = async (index: number, build: Build = PRESENT) => {
    await launch(index, build).serving();
  };
  const open = (given: Partial<ConnectOptions> = {}, connectWith = connect): LedgerClient => {
    const client: LedgerClient = connectWith({ endpoints, deadlineMs: 60_000, ...given });
    clients.push(client);
    return client;
  };
  /** Returns the leader's index. */
  const findLeader = () =>
    until("a node leads", async () => {
      const index = (await Promise.all(endpoints.map(isLeader))).indexOf(true);
      return index === -1 ? undefined : index;
    });
  const close = async () => {
    await Promise.all(clients.map((client) => client.close()));
  };
  return { endpoints, nodes, directoryOf, launch, start, open, findLeader, close };
}

/** The results of calls, by order. */
export interface Results {
  readonly resolved: ReadonlyMap<string, number>;
  /** The error codes. */
  readonly failed: ReadonlyMap<string, string>;
}

/** Keeps four calls in flight, each with a new order, until `stop` or until the client is closed. */
export function startCalls(client: LedgerClient, name: string) {
  const resolved = new Map<string, number>();
  const failed = new Map<string, string>();
  let orders = 0;
  let isOver = false;
  const callers = Array.from({ length: 4 }, async () => {
    while (!isOver) {
      const order = `${name}-${orders++}`;
      await client.machines.ledger.issue(order).then(
        (number) => resolved.set(order, number),
        (error) => {
          failed.set(order, error.code);
          isOver ||= error.code === "TSO_CLOSED";
        },
      );
    }
  });
  return {
    resolved,
    failed,
    async progress() {
      const goal = resolved.size + 40;
      await until(`the calls of ${name} resolve`, () => resolved.size >= goal || undefined);
    },
    async stop() {
      isOver = true;
      await Promise.all(callers);
    },
  };
}

/** Returns the number of each order, after checking that none has two and that there is no gap. */
export async function readNumbers(client: LedgerClient): Promise<Map<string, number>> {
  const numbers = new Map<string, number>();
  for (;;) {
    const page = await client.queries.ledger.list(numbers.size + 1);
    if (page.length === 0) return numbers;
    for (const [number, order] of page) {
      numbers.set(order, number);
      strictEqual(numbers.size, number, `${order} has a second number, or follows a gap`);
    }
  }
}

/** Lists the orders whose error says that they had no effect. */
export function listRefused({ failed }: Results): readonly (readonly [string, string])[] {
  return [...failed].filter(([, code]) => code !== "TSO_OUTCOME_UNKNOWN");
}

/** Checks that each resolved call was applied once, and that no refused call was. */
export async function checkEffects(
  client: LedgerClient,
  results: readonly Results[],
): Promise<void> {
  const numbers = await readNumbers(client);
  const refused = results.flatMap(listRefused);
  const applied = refused.filter(([order]) => numbers.has(order));
  deepStrictEqual(applied, [], `refused calls were applied: ${applied.join("; ")}`);
  for (const order of results.flatMap(({ failed }) => [...failed.keys()])) numbers.delete(order);
  deepStrictEqual(numbers, new Map(results.flatMap(({ resolved }) => [...resolved])));
}

async function isLeader(endpoint: string): Promise<boolean> {
  const stubs = new Stubs(endpoint);
  const answer = await stubs.ask(stubs.node, stubs.node.status, {});
  stubs.close();
  return answer.ok && answer.value.role === StatusResponse_Role.ROLE_LEADER;
}
