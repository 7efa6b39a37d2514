import { captureSections } from "../../envelope/snapshot.ts";
import type { SnapshotView } from "../../log.ts";
import { OracleMachine } from "../../oracle/rules/machine.ts";
import type { OracleTables } from "../../oracle/rules/state.ts";

/** The channel of the oracle on the log of `serve paxos`. */
const CHANNEL = "oracle";

/**
 * An oracle's state as the snapshot that `envelope({ oracle })` restores. The channel counts as
 * used, so a program without an oracle refuses the snapshot, and never skips the state.
 */
export function oracleSnapshot(tables: OracleTables): SnapshotView {
  return captureSections(new Map([[CHANNEL, new OracleMachine(tables)]]), new Set([CHANNEL]));
}
