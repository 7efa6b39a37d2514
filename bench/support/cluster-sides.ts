/** Sides that consist of three nodes, whose callers are in this process or in one of the nodes. */

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { freePorts } from "../../examples/free-ports.ts";
import type { AppOptions } from "./app-node.ts";
import { startLinks } from "./arrivals/links.ts";
import type { Place } from "./rounds.ts";
import { type Child, type Counters, type Served, startChild } from "./served.ts";
import { type Load, type RunFigures, remoteSide, type Side, toLeadIn } from "./sides.ts";

const ATTEMPTS_MAX = 4;

/** The flag that the manual advises against slow calls. NODE_OPTIONS does not accept it. */
export const HEAP_FLAG = "--initial-old-space-size=512";

/** A node that replies to each load with its results. */
export type LoadedNode = Child<{
  readonly leads: boolean;
  readonly address?: string;
  readonly httpAddress?: string;
}>;

export interface NodesOptions extends AppOptions {
  /** Between the nodes, in each direction. */
  readonly delayMs?: number | undefined;
  /** Starts a single node instead of three. */
  readonly isAlone?: boolean | undefined;
  readonly nodeFlags?: readonly string[] | undefined;
}

/** Starts processes of `script`, with the arguments NODE PEERS DIRECTORY LISTEN OPTIONS. */
export async function startNodes(
  script: string,
  { directory, profile }: Place,
  { delayMs = 0, isAlone = false, nodeFlags, ...options }: NodesOptions = {},
): Promise<readonly LoadedNode[]> {
  const ports = await freePorts(isAlone ? 1 : 3);
  const links = await startLinks(ports, delayMs);
  const peers = links.ports.map((port, index) => `${index + 1}=127.0.0.1:${port}`).join(",");
  mkdirSync(directory);
  return Promise.all(
    ports.map(async (port, index): Promise<LoadedNode> => {
      const id = String(index + 1);
      const args = [
        id,
        isAlone ? "" : peers,
        join(directory, id),
        `127.0.0.1:${port}`,
        JSON.stringify(options),
      ];
      const node: LoadedNode = await startChild({ script, args, profile, nodeFlags });
      return { ...node, close: () => node.close().then(() => links.close()) };
    }),
  );
}

/** Returns the nodes as a server for callers in another process, at the address of a follower. */
export function servedByNodes(nodes: readonly LoadedNode[]): Omit<Served, "close"> {
  return {
    address: nodes.find(({ first }) => !first.leads)?.first.address ?? "",
    counters: async () => {
      const all = await Promise.all(nodes.map((node) => node.ask<Counters>({ counters: true })));
      return { cpuUs: all.reduce((sum, { cpuUs }) => sum + cpuUs, 0), flushes: Number.NaN };
    },
  };
}

/**
 * Runs the named caller of `caller.ts` in another process, with a client of all nodes. Closing the
 * side closes the nodes.
 */
export function connectedSide(
  nodes: readonly LoadedNode[],
  name: string,
  { profile }: Place,
  checkout?: string,
): Promise<Side> {
  const served = {
    ...servedByNodes(nodes),
    address: nodes.map(({ first }) => first.address).join(","),
    profile,
    close: async () => void (await Promise.all(nodes.map((node) => node.close()))),
  };
  return remoteSide(name === "balance" ? "rpc" : "commands", served, name, checkout);
}

/** Sends puts from another process to the leader's HTTP server. Closing the side leaves the nodes. */
export function httpSide(nodes: readonly LoadedNode[]): Promise<Side> {
  const address = nodes.find(({ first }) => first.leads)?.first.httpAddress ?? "";
  const served = { ...servedByNodes(nodes), address, close: async () => undefined };
  return remoteSide("commands", served, "http-put");
}

/** Runs the callers in the process of the leader or of a follower. */
export async function inProcessSide(
  unit: Side["unit"],
  nodes: readonly LoadedNode[],
  role: "leader" | "follower",
  task: object = {},
): Promise<Side> {
  const node = nodes.find(({ first }) => first.leads === (role === "leader"));
  if (node === undefined) {
    throw new Error("leadership changed while the nodes started: run the benchmark again");
  }
  const load = (asked: Load, withSnapshot = false): Promise<RunFigures> =>
    node.ask<RunFigures>({ ...asked, ...task, withSnapshot });
  const countSnapshots = () => Promise.all(nodes.map((each) => each.ask<number>({ settle: true })));
  /** Repeats a measurement in which a node's own schedule has added a snapshot. */
  const loadWithSnapshots = async (asked: Load): Promise<RunFigures> => {
    const others = asked.snapshots === 1 ? nodes.filter((each) => each !== node) : [];
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const before = await countSnapshots();
      const [figures] = await Promise.all([
        load(asked, asked.snapshots === 1),
        ...others.map((each) => each.ask({ snapshot: true })),
      ]);
      const taken = (await countSnapshots()).map((count, at) => count - (before[at] ?? 0));
      if (taken.every((count) => count === asked.snapshots)) return figures;
    }
    throw new Error(`none of ${ATTEMPTS_MAX} measurements had ${asked.snapshots} snapshots`);
  };
  return {
    unit,
    measure: async (asked) => {
      const leadIn = await load(toLeadIn(asked));
      const { calls, seconds, p50Us, p99Us, latenciesUs } =
        asked.snapshots === undefined ? await load(asked) : await loadWithSnapshots(asked);
      const resident = await Promise.all(nodes.map((each) => each.ask<number>({ memory: true })));
      return {
        calls: leadIn.calls + calls,
        serverRssMib: Math.max(...resident) / 2 ** 20,
        perSecond: calls / seconds,
        p50Us,
        p99Us,
        latenciesUs,
        flushesPerRequest: Number.NaN,
        otherCores: Number.NaN,
      };
    },
    close: async () => {
      for (const each of nodes) await each.close();
    },
  };
}
