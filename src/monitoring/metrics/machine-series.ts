/**
 * Metrics for an application's machines. The labels are not `machine` and `table`, because users
 * may already attach those, and `registerMetrics` refuses a label that a metric has.
 */
import { hasFailedMigration } from "../../server/rpc/machine-diagnosis.ts";
import { type LogMachineStatus, listHandWritten } from "../../server/shared/log-status.ts";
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
    "Number of members whose replica of the machine differs from this node's.",
    ({ differsFrom }) => differsFrom.length,
  ),
  {
    name: "tsoracle_machine_rows",
    type: "gauge",
    help: "Number of rows in a table of the machine.",
    labels: ["state_machine", "state_table"],
    read: ({ server: { log } }) =>
      log?.machines?.flatMap(({ name, rows }) =>
        Object.entries(rows).map(([table, value]) => ({
          labels: { state_machine: name, state_table: table },
          value,
        })),
      ),
  },
  {
    name: "tsoracle_machine_hand_written",
    type: "gauge",
    help: "1 for each hand-written machine, for which the other machine metrics are not available.",
    labels: ["state_machine"],
    read: ({ server: { log } }) =>
      log && listHandWritten(log).map((name) => ({ labels: { state_machine: name }, value: 1 })),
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
