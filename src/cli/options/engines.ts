/** The options that select a node's storage engine and its peer transport. */
import type { Option } from "commander";
import { DISK_ENGINES, type DiskEngine } from "../../paxos/storage/engine-names.ts";
import { PEER_TRANSPORTS, type PeerTransportName } from "../../paxos/transport/implementations.ts";
import { option } from "./config.ts";

export interface EngineFlags {
  readonly storage: DiskEngine;
  readonly peerTransport: PeerTransportName;
}

export function storage(): Option {
  return option(
    "--storage <engine>",
    "storage engine for the log; cannot be changed after the first start",
  )
    .choices(DISK_ENGINES)
    .default("wal");
}

export function peerTransport(): Option {
  return option(
    "--peer-transport <name>",
    "gRPC implementation for the connections between nodes; may differ from node to node",
  )
    .choices(PEER_TRANSPORTS)
    .default("builtin");
}

export function formatStorageFlag(engine: DiskEngine): string {
  return `--storage ${engine}`;
}
