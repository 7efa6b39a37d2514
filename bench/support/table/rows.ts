/** The rows of the table, in the order in which they are measured and shown. */
import type { Floor } from "../floor.ts";
import { RUST_VERSION } from "../rust/programs.ts";
import type { Clients, SystemName } from "./systems.ts";

/** A system, and the client that calls it. */
export type SideName = { [S in SystemName]: `${S}/${Clients[S]}` }[SystemName];

export interface Row {
  readonly name: string;
  readonly group: string;
  /** Markdown. */
  readonly label: string;
  readonly callers: number;
  readonly other: SideName;
  readonly ours: SideName;
  /** The minimum cost of a call on our side. */
  readonly floor: Floor;
}

type Case = readonly [
  name: string,
  label: string,
  other: SideName,
  ours: SideName,
  floor: Floor,
  callers: readonly number[],
];

const ECHO: Floor = { echoes: 1, hasFlush: false };
const ECHO_FLUSH: Floor = { echoes: 1, hasFlush: true };
/** The second echo is between the leader and a follower, or the server and its database. */
const ECHOES: Floor = { echoes: 2, hasFlush: false };
const ECHOES_FLUSH: Floor = { echoes: 2, hasFlush: true };

// biome-ignore format: one case per line
export const ROWS: readonly Row[] = [
  ...group(`One server, compared with Rust tsoracle ${RUST_VERSION}`, [
    ["single-ts", "`getTs`", "rust-file/rust-ts", "file/ts", ECHO, [1, 1_024]],
    ["single-seq", "`getSeq`", "rust-file/rust-seq", "file/seq", ECHO_FLUSH, [1, 256]],
    ["single-h2load-ts", "`GetTs` from h2load", "rust-file/h2load-ts", "file/h2load-ts", ECHO, [1, 256]],
    ["single-h2load-seq", "`GetSeq` from h2load", "rust-file/h2load-seq", "file/h2load-seq", ECHO_FLUSH, [1, 256]],
  ]),
  ...group("Three nodes, compared with Rust tsoracle on openraft", [
    ["cluster-ts", "`getTs`", "rust-raft/rust-ts", "paxos/ts", ECHOES, [1, 1_024]],
    ["cluster-seq", "`getSeq`", "rust-raft/rust-seq", "paxos/seq", ECHOES_FLUSH, [1, 64, 256]],
    ["cluster-rust-client-seq", "`get_seq` from the Rust client", "rust-raft/rust-seq", "paxos/rust-seq", ECHOES_FLUSH, [1, 64, 256]],
    ["cluster-h2load-ts", "`GetTs` from h2load", "rust-raft/h2load-ts", "paxos/h2load-ts", ECHOES, [1, 256]],
  ]),
  ...group("Three nodes, compared with three members of etcd", [
    ["etcd-put", "`getSeq` against a `put`", "etcd/put", "paxos/seq", ECHOES_FLUSH, [1, 64]],
    ["etcd-counter", "`getSeq` against compare-and-swap", "etcd/counter", "paxos/seq", ECHOES_FLUSH, [1, 64]],
  ]),
  ...group("Compared with a counter row in one PostgreSQL server", [
    ["postgres-cluster", "`getSeq` on three nodes", "postgres/row", "paxos/seq", ECHOES_FLUSH, [1, 64]],
    ["postgres-store", "`getSeq` on `serve postgres`", "postgres/row", "store/seq", ECHOES_FLUSH, [1, 64]],
  ]),
  ...group("An application on three nodes, compared with a put or a read in etcd", [
    ["app-leader", "A command on the leader", "etcd/put", "app/leader-put", ECHO_FLUSH, [1, 256]],
    ["app-follower", "A command on a follower", "etcd/put", "app/follower-put", ECHOES_FLUSH, [1, 256]],
    ["app-read", "A linearizable read on the leader", "etcd/get", "app/leader-read", ECHO, [1, 256]],
    ["app-read-follower", "A linearizable read on a follower", "etcd/get", "app/follower-read", ECHOES, [1, 256]],
  ]),
  ...group("An application, compared with PostgreSQL and a synchronous replica", [
    ["app-invoice", "An invoice on a follower", "replicated/invoice", "app/follower-invoice", ECHOES_FLUSH, [1, 64]],
    ["app-connect", "An invoice through `connect`", "replicated/invoice", "app/connect-invoice", ECHOES_FLUSH, [64]],
  ]),
  ...group("This project's gRPC server (listen), compared with grpc-js (attach)", [
    ["grpc-server", "`GetTs`, one request for each call", "memory/attach", "memory/listen", ECHO, [1, 64]],
  ]),
];

function group(title: string, cases: readonly Case[]): Row[] {
  return cases.flatMap(([name, label, other, ours, floor, counts]) =>
    counts.map((callers) => ({
      name: `${name}-${callers}`,
      group: title,
      label,
      callers,
      other,
      ours,
      floor,
    })),
  );
}
