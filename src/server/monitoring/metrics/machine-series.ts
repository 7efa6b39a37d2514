/**
 * Metrics for an application's machines. The labels are not `machine` and `table`, because users
 * may already attach those, and `registerMetrics` refuses a label that a metric has.
 */

import type { LogConsumerStatus, LogMachineStatus } from "../../../log-status.ts";
import { hasFailedMigration } from "../../rpc/machine-diagnosis.ts";
import { listHandWritten } from "../../shared/log-status.ts";
import type { Series } from "./series-types.ts";

export const MACHINE_SERIES: readonly Series[] = [
  gauge(
    "tsoracle_machine_active_version",
    "Active version of the machine; 0 before its first activation.",
    ({ version }) => version,
  ),
  gauge(
    "tsoracle_machine_release_version",
    "Version of the machine that this node's release defines.",
    ({ releaseVersion }) => releaseVersion,
  ),
  gauge(
    "tsoracle_machine_awaited_members",
    "Number of members that must be upgraded before this release's version or commands are activated.",
    ({ waitingFor }) => waitingFor.length,
  ),
  gauge(
    "tsoracle_machine_previous_deletable",
    "1 if the next release can delete the machine's previous version, otherwise 0.",
    ({ canDropPrevious }) => Number(canDropPrevious),
  ),
  gauge(
    "tsoracle_machine_migration_failed",
    "1 if this node is the leader and the migration to the next version has failed, otherwise 0.",
    (machine) => Number(hasFailedMigration(machine)),
  ),
  gauge(
    "tsoracle_machine_differing_replicas",
    "Number of members that have applied other effects to the machine than this node.",
    ({ differsFrom }) => differsFrom.length,
  ),
  tableGauge("tsoracle_machine_rows", "Number of rows in a table of the machine.", "rows"),
  tableGauge(
    "tsoracle_machine_table_bytes",
    "Estimated memory of a table of the machine, in bytes.",
    "bytes",
  ),
  {
    name: "tsoracle_machine_command_duration_seconds",
    type: "histogram",
    help: "Time from a call of a command on this node to its result or error, in seconds.",
    labels: ["state_machine", "state_command"],
    read: ({ server: { log } }) =>
      log?.application?.commands.map(({ machine, command, durations }) => ({
        labels: { state_machine: machine, state_command: command },
        value: durations.count,
        histogram: durations,
      })),
  },
  {
    name: "tsoracle_machine_command_failures_total",
    type: "counter",
    help: "Number of calls of a command on this node that were rejected, by error code.",
    labels: ["state_machine", "state_command", "code"],
    read: ({ server: { log } }) =>
      log?.application?.commands.flatMap(({ machine, command, failures }) =>
        Object.entries(failures).map(([code, value]) => ({
          labels: { state_machine: machine, state_command: command, code },
          value,
        })),
      ),
  },
  consumerGauge(
    "tsoracle_machine_consumer_lag_changes",
    "Number of changes after the stored cursor of a consumer, or after the scan of its first rebuild.",
    ({ lag }) => lag,
  ),
  consumerGauge(
    "tsoracle_machine_consumer_lag_seconds",
    "Age of the oldest change that a consumer has not handled, or of its unfinished rebuild, in seconds.",
    ({ lagMs }) => lagMs / 1_000,
  ),
  consumerGauge(
    "tsoracle_machine_consumer_retention_ratio",
    "Share of the feed's limit that a consumer has not handled; at 1, its machine refuses commands or it must rebuild.",
    ({ retentionUsed }) => retentionUsed,
  ),
  consumerGauge(
    "tsoracle_machine_consumer_rebuild_seconds",
    "Time since a consumer first attempted its unfinished rebuild, in seconds, or 0 if it has none.",
    ({ rebuildMs = 0 }) => rebuildMs / 1_000,
  ),
  consumerGauge(
    "tsoracle_machine_consumer_failing",
    "1 if a consumer's last attempt failed, it cannot start, or the feed has dropped changes that it needs, otherwise 0.",
    ({ error, isLost }) => Number(error !== undefined || isLost),
  ),
  {
    name: "tsoracle_machine_hand_written",
    type: "gauge",
    help: "1 for each hand-written machine, for which the other machine metrics are not available.",
    labels: ["state_machine"],
    read: ({ server: { log } }) =>
      log && listHandWritten(log).map((name) => ({ labels: { state_machine: name }, value: 1 })),
  },
  {
    name: "tsoracle_state_bytes",
    type: "gauge",
    help: "Estimated memory of an application's tables and sequences, in bytes.",
    read: ({ server: { log } }) => log?.application?.memory.stateBytes,
  },
  {
    name: "tsoracle_state_warning_bytes",
    type: "gauge",
    help: "Size of an application's state from which the nodes warn, in bytes.",
    read: ({ server: { log } }) => log?.application?.memory.warningBytes,
  },
  {
    name: "tsoracle_state_limit_bytes",
    type: "gauge",
    help: "Size above which commands cannot grow an application's state, in bytes.",
    read: ({ server: { log } }) => log?.application?.memory.maxStateBytes,
  },
];

function gauge(name: string, help: string, read: (machine: LogMachineStatus) => number): Series {
  return {
    name,
    type: "gauge",
    help,
    labels: ["state_machine"],
    read: ({ server: { log } }) =>
      log?.machines?.map((each) => ({ labels: { state_machine: each.name }, value: read(each) })),
  };
}

function consumerGauge(
  name: string,
  help: string,
  read: (consumer: LogConsumerStatus) => number,
): Series {
  return {
    name,
    type: "gauge",
    help,
    labels: ["state_machine", "state_consumer"],
    read: ({ server: { log } }) =>
      log?.machines?.flatMap(({ name: machine, consumers = [] }) =>
        consumers.map((each) => ({
          labels: { state_machine: machine, state_consumer: each.name },
          value: read(each),
        })),
      ),
  };
}

function tableGauge(name: string, help: string, field: "rows" | "bytes"): Series {
  return {
    name,
    type: "gauge",
    help,
    labels: ["state_machine", "state_table"],
    read: ({ server: { log } }) =>
      log?.machines?.flatMap((machine) =>
        Object.entries(machine[field] ?? {}).map(([table, value]) => ({
          labels: { state_machine: machine.name, state_table: table },
          value,
        })),
      ),
  };
}
