/** The measurements, each made on both sides. */
import { type Client, type Method, originalClient, ourClient } from "./clients.ts";
import { h2load, type Shape } from "./h2load.ts";
import type { OracleServer, SideName } from "./server.ts";

/** What a row needs to open a client. */
export interface Place {
  readonly side: SideName;
  readonly server: OracleServer;
  /** The directory for the client's files. */
  readonly directory: string;
  /** The program that calls Rust tsoracle's client. */
  readonly originalClient: string;
}

export interface Row {
  readonly name: string;
  /** The cluster size. With three nodes, the calls go to the leader. */
  readonly nodes: 1 | 3;
  /** The kind of caller: a load generator shared by both sides, or a project's client. */
  readonly load: "h2load" | "client";
  open(place: Place): Promise<Client>;
}

export const ROWS: readonly Row[] = [
  atServer("ts", { connections: 8, streams: 32 }),
  atServer("ts", { connections: 1, streams: 64 }),
  atServer("ts", { connections: 1, streams: 1 }),
  atServer("seq", { connections: 8, streams: 32 }),
  ...[1, 64, 1_024].map((callers) => byClient("ts", callers)),
  ...[1, 64, 256].map((callers) => byClient("seq", callers)),
  byClient("claims", 256),
  ...[1, 64, 1_024].map((callers) => byClient("ts", callers, 3)),
  ...[1, 64, 256].map((callers) => byClient("seq", callers, 3)),
  byClient("claims", 256, 3),
  ...[1, 64, 256].map((callers) => byOriginalClient("seq", callers)),
];

function atServer(method: Method, shape: Shape): Row {
  return {
    name: `h2load-${method}-${shape.connections}x${shape.streams}`,
    nodes: 1,
    load: "h2load",
    open: async ({ server, directory }) => h2load(method, server, shape, directory),
  };
}

/** Each project's own client. Rust tsoracle has no claims, so its side calls plain GetSeq. */
function byClient(method: Method | "claims", callers: number, nodes: Row["nodes"] = 1): Row {
  return {
    name: `${nodes === 3 ? "cluster-" : ""}client-${method}-${callers}`,
    nodes,
    load: "client",
    open: ({ side, server: { address }, originalClient: program }) =>
      side === "ours"
        ? ourClient(method, address, callers)
        : originalClient(program, method === "ts" ? "ts" : "seq", address, callers),
  };
}

/** Rust tsoracle's client on both sides. */
function byOriginalClient(method: Method, callers: number): Row {
  return {
    name: `cluster-original-client-${method}-${callers}`,
    nodes: 3,
    load: "client",
    open: ({ server: { address }, originalClient: program }) =>
      originalClient(program, method, address, callers),
  };
}
