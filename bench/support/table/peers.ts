/** The other systems that each row runs, and the versions that they report. */
import { spawnSync } from "node:child_process";
import { createRequire } from "node:module";
import { fail } from "../cache.ts";
import { buildEtcd, ETCD_SERVER } from "../etcd/program.ts";
import { programsOf } from "../installed.ts";
import { buildRustPrograms, RUST_SERVER } from "../rust/programs.ts";
import { FAILOVER_ROWS } from "./failover-rows.ts";
import { LATENCY_ROWS } from "./latency-rows.ts";
import { ROWS, type SideName } from "./rows.ts";
import type { SystemName } from "./systems.ts";

export type Peer = "etcd" | "PostgreSQL" | "Rust tsoracle" | "grpc-js";
export type Versions = Readonly<Partial<Record<Peer, string>>>;

const PEERS: Readonly<Record<SystemName, Peer | undefined>> = {
  file: undefined,
  paxos: undefined,
  reusing: undefined,
  api: undefined,
  app: undefined,
  archived: undefined,
  "large-heap": undefined,
  memory: "grpc-js",
  "rust-file": "Rust tsoracle",
  "rust-raft": "Rust tsoracle",
  etcd: "etcd",
  store: "PostgreSQL",
  postgres: "PostgreSQL",
  numbering: "PostgreSQL",
  replicated: "PostgreSQL",
  "hand-written": "PostgreSQL",
  embedded: "PostgreSQL",
};

export function listPeers(row: string): readonly Peer[] {
  if (FAILOVER_ROWS.some(({ name }) => name === row)) return ["etcd"];
  const sides: readonly SideName[] = [
    ...ROWS.filter(({ name }) => name === row).flatMap(({ other, ours }) => [other, ours]),
    ...LATENCY_ROWS.filter(({ name }) => name === row).flatMap(({ sides }) => sides),
  ];
  return [...new Set(sides.flatMap((side) => PEERS[side.split("/")[0] as SystemName] ?? []))];
}

/** Builds or installs the peers of `rows`, and returns their versions. Exits with 2 if that fails. */
export function preparePeers(rows: readonly string[]): Versions {
  const peers = [...new Set(rows.flatMap(listPeers))];
  return Object.fromEntries(peers.map((peer) => [peer, preparePeer(peer)]));
}

function preparePeer(peer: Peer): string | undefined {
  switch (peer) {
    case "etcd":
      buildEtcd();
      return readVersion(ETCD_SERVER);
    case "Rust tsoracle":
      buildRustPrograms();
      return readVersion(RUST_SERVER);
    case "PostgreSQL": {
      // Without PostgreSQL, only its own rows fail.
      const [program] = programsOf(peer, ["pg_ctl"], ["postgresql"]) ?? [];
      return program === undefined ? undefined : readVersion(program);
    }
    case "grpc-js":
      return createRequire(import.meta.url)("@grpc/grpc-js/package.json").version;
    default:
      throw new RangeError(`unknown peer "${peer satisfies never}"`);
  }
}

function readVersion(program: string): string {
  const { stdout, stderr, error } = spawnSync(program, ["--version"], { encoding: "utf8" });
  const version = error === undefined ? /\d+\.\d[\w.-]*/.exec(stdout)?.[0] : undefined;
  return version ?? fail([`${program} --version reported no version: ${error?.message ?? stderr}`]);
}
