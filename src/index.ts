/**
 * The package `tsoracle`: timestamps, sequences, leases, and the replicated log that they are on.
 * `tsoracle/client`, `tsoracle/server` and `tsoracle/testing` are entry points of their own.
 */

export type { FrozenEntries } from "./base/collections/frozen-views.ts";
export { SnapshotMap } from "./base/collections/snapshot-map.ts";
export { type Epoch, epoch, epochFromParts, epochParts } from "./base/epoch.ts";
export { ERROR_OUTCOMES, type ErrorCode, OracleError, type Outcome } from "./base/errors.ts";
export type { NodeId, Slot } from "./base/ids.ts";
export { InvariantViolation } from "./base/invariant.ts";
export { type LogFields, type Logger, silentLogger } from "./base/logger.ts";
export { VERSION } from "./base/version.ts";
export {
  type Channel,
  type ChannelOptions,
  type CompoundOutcome,
  channel,
} from "./channels/channel.ts";
export type { DirectoryLock, Disk, DiskFile, DurableFile, RemoveOptions } from "./disk/disk.ts";
export { nodeDisk } from "./disk/node-disk.ts";
export { envelope } from "./envelope/envelope.ts";
export type { Part } from "./envelope/frame.ts";
export type {
  AppliedAt,
  Draft,
  Leadership,
  NotAppliedReason,
  Prepared,
  ProposalOutcome,
  ReplicatedLog,
  RestoreSink,
  SnapshotView,
  StateMachine,
  UnknownReason,
} from "./log.ts";
export { blockStarts, refusalText, type TakenBlock, takeBlocks } from "./oracle/blocks.ts";
export type {
  ConsensusDriver,
  FencedStore,
  OracleView,
  ServedLeadership,
  Submitted,
} from "./oracle/driver.ts";
export { type FileDriverOptions, fileDriver, initFileDirectory } from "./oracle/drivers/file.ts";
export { type LogDriverOptions, logDriver } from "./oracle/drivers/log.ts";
export {
  type MemoryCommit,
  type MemoryDriver,
  type MemoryDriverOptions,
  memoryDriver,
} from "./oracle/drivers/memory.ts";
export { type StoreDriverOptions, storeDriver } from "./oracle/drivers/store.ts";
export type { BlockRequest, GroupOutcome, SequenceGroup } from "./oracle/rules/blocks.ts";
export { changesCodec } from "./oracle/rules/codec.ts";
export type { OracleCommand, OracleOutcome } from "./oracle/rules/command.ts";
export { DEFAULT_LIMITS, type OracleLimits } from "./oracle/rules/limits.ts";
export { OracleMachine, type Transaction } from "./oracle/rules/machine.ts";
export type { Refusal } from "./oracle/rules/refusal.ts";
export {
  type Lease,
  type OracleChange,
  type OracleState,
  OracleTables,
  type SequenceState,
} from "./oracle/rules/state.ts";
export {
  GRANT_COUNT_MAX,
  LOGICAL_MAX,
  logicalOf,
  PHYSICAL_MS_MAX,
  packTimestamp,
  physicalMsOf,
  type Timestamp,
  timestamp,
} from "./oracle/rules/timestamp.ts";
export type { StoreMember, StoreStatus, StoreWarning } from "./oracle/store-status.ts";
export type { Configuration, Member } from "./paxos/core/model/configuration.ts";
export type { PeerList } from "./paxos/forming/member-list.ts";
export type { DiskRoomOptions } from "./paxos/node/disk-room.ts";
export { PaxosNode, type TransferOutcome } from "./paxos/node/node.ts";
export type { PaxosNodeOptions } from "./paxos/node/options.ts";
export type { NodeStatus, PeerStatus } from "./paxos/node/status.ts";
export type { LogStorage, SnapshotMeta, SnapshotSink } from "./paxos/storage/log-storage.ts";
export { MemoryVolume, openMemory } from "./paxos/storage/memory.ts";
export { openWal, type WalOptions } from "./paxos/storage/wal.ts";
export {
  type GrpcPeerOptions,
  type GrpcTransport,
  grpcTransport,
} from "./paxos/transport/grpc.ts";
export { MemoryNetwork, type MemoryNetworkOptions } from "./paxos/transport/memory.ts";
export type { PeerTls } from "./paxos/transport/peer-certificate.ts";
