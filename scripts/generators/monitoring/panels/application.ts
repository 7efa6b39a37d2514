/** The dashboard row for the commands and tables of an application. */
import { NODE, type Panel, type Query, quantile, RATE, type Row } from "./panel.ts";

const BY_COMMAND = "state_machine, state_command";
const COMMAND = "{{state_machine}}.{{state_command}}";
const TABLE = "{{state_machine}}.{{state_table}}";
const DURATION = "tsoracle_machine_command_duration_seconds";
const LINES = { type: "lines", width: 8, without: "no application" } satisfies Partial<Panel>;
const ARCHIVE = { ...LINES, width: 12, without: "no archive", unit: "s" } satisfies Partial<Panel>;

export const application: Row = {
  title: "Application",
  panels: [
    {
      ...LINES,
      title: "Command calls",
      description: "Finished calls per second, including those that failed.",
      unit: "reqps",
      queries: [plot(`sum by (${BY_COMMAND}) (rate(${DURATION}_count${RATE}))`, COMMAND)],
    },
    {
      ...LINES,
      title: "Command failures",
      description:
        "Rejected calls per second. `TSO_COMMAND_REFUSED` is the command's own decision. " +
        "`TSO_COMMAND_FAILED` is an exception, which the leader logs.",
      unit: "reqps",
      queries: [
        plot(
          `sum by (${BY_COMMAND}, code) (rate(tsoracle_machine_command_failures_total${RATE}))`,
          `${COMMAND} {{code}}`,
        ),
      ],
    },
    {
      ...LINES,
      title: "Command duration",
      description:
        "Time from a call to its result, including replication. If all commands are slow, " +
        "check the flush times and the leader's event loop.",
      unit: "s",
      queries: [
        plot(quantile(0.5, DURATION, `${BY_COMMAND}, `), `${COMMAND} median`),
        plot(quantile(0.99, DURATION, `${BY_COMMAND}, `), `${COMMAND} 99 %`),
      ],
    },
    {
      ...LINES,
      title: "State memory",
      description:
        "Estimated memory of all tables and sequences. Above the warning size, delete rows or " +
        "add memory. At the limit, commands that grow the state fail.",
      unit: "bytes",
      queries: [
        plot("tsoracle_state_bytes", NODE),
        plot("min(tsoracle_state_warning_bytes)", "warning"),
        plot("min(tsoracle_state_limit_bytes)", "limit"),
      ],
    },
    {
      ...LINES,
      title: "Table memory",
      description: "Estimated memory of each table. Every node holds all tables in memory.",
      unit: "bytes",
      queries: [plot("max by (state_machine, state_table) (tsoracle_machine_table_bytes)", TABLE)],
    },
    {
      ...LINES,
      title: "Table rows",
      description: "Number of rows in each table. Rows are kept until a command deletes them.",
      unit: "short",
      queries: [plot("max by (state_machine, state_table) (tsoracle_machine_rows)", TABLE)],
    },
    {
      ...ARCHIVE,
      title: "Archive lag",
      description: "Commands of this age or less would be lost together with the data directories.",
      queries: [plot("tsoracle_archive_lag_seconds", NODE)],
    },
    {
      ...ARCHIVE,
      title: "Archive history",
      description: "How far back the archive can restore.",
      queries: [plot("time() - tsoracle_archive_oldest_timestamp_seconds", NODE)],
    },
  ],
};

function plot(query: string, legend: string): Query {
  return { query, legend, emptyWhen: "the nodes run no application" };
}
