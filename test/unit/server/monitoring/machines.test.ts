/** How the command, the status page and the metrics describe an application's machines. */

import { expect, test } from "vitest";
import { CommandMeter } from "../../../../src/app/calls/command-meter.ts";
import {
  formatArchives,
  formatMachines,
  selectMachines,
} from "../../../../src/cli/status/machines.ts";
import type { ArchiveState } from "../../../../src/lib/gen/tsoracle/node/v1/node.ts";
import type { LogMachineStatus, LogStatus } from "../../../../src/log-status.ts";
import { CLAIMS_TABLE } from "../../../../src/machine/tables/catalog.ts";
import { StatusHistory } from "../../../../src/server/monitoring/history.ts";
import { ARCHIVE_SERIES } from "../../../../src/server/monitoring/metrics/archive-series.ts";
import { MACHINE_SERIES } from "../../../../src/server/monitoring/metrics/machine-series.ts";
import { describeMachine } from "../../../../src/server/rpc/machine-diagnosis.ts";
import { logMessage, withCode } from "../../../../src/server/shared/log-status.ts";
import { logStatus, processReadings, serverReadings } from "../../../support/readings.ts";

const LEDGER: LogMachineStatus = {
  name: "ledger",
  version: 2,
  releaseVersion: 2,
  inactiveCommands: [],
  waitingFor: [],
  canDropPrevious: false,
  rows: { invoices: 1_200, balances: 34 },
  differsFrom: [],
  problems: [],
};

const FAILED = "it stays at version 2, because the migration to version 3 failed";

test.each<[string, Partial<LogMachineStatus>]>([
  ["active", {}],
  ["version 3 waits for nodes 2 and 3", { releaseVersion: 3, waitingFor: [2, 3] }],
  ["version 3 waits for activation by the leader", { releaseVersion: 3 }],
  ["command refund waits for node 3", { inactiveCommands: ["refund"], waitingFor: [3] }],
  ["commands a and b wait for node 3", { inactiveCommands: ["a", "b"], waitingFor: [3] }],
  ["`previous` can be deleted", { canDropPrevious: true }],
  ["migration failed", { releaseVersion: 3, problems: [FAILED] }],
  ["active", { problems: ["a replay differs"] }],
  ["differs from nodes 2 and 3", { differsFrom: [2, 3], problems: ["differs"] }],
  [
    "differs from nodes 2 and 3; migration failed",
    { releaseVersion: 3, differsFrom: [2, 3], problems: [FAILED, "differs"] },
  ],
])("a machine's state is '%s' with %j", (state, changes) => {
  expect(describeMachine({ ...LEDGER, ...changes })).toBe(state);
});

test("the table groups the nodes by machine, and lists other channels as hand-written", () => {
  const channels = ["oracle", "ledger", "audit"];
  const logs = [
    logStatus({ channels, machines: [{ ...LEDGER, releaseVersion: 3, waitingFor: [2] }] }),
    logStatus({
      node: 2,
      channels,
      machines: [{ ...LEDGER, bytes: { invoices: 2 ** 21, balances: 2 ** 20 } }],
    }),
  ];
  expect(formatMachines(logs.map(logMessage))).toEqual([
    "",
    "MACHINE  NODE  ACTIVE  RELEASE  ROWS   MEMORY  STATE",
    "audit    1     -       -        -      -       hand-written",
    "audit    2     -       -        -      -       hand-written",
    "ledger   1     2       3        1,234  -       version 3 waits for node 2",
    "ledger   2     2       2        1,234  3 MiB   active",
  ]);
});

test("the table shows how much of the memory the claims take", () => {
  const bytes = { invoices: 2 ** 20, balances: 0, [CLAIMS_TABLE]: 2 ** 21 };
  const log = logStatus({ channels: ["oracle", "ledger"], machines: [{ ...LEDGER, bytes }] });
  expect(formatMachines([logMessage(log)]).at(-1)).toMatch(/1,234 +3 MiB \(claims: 2 MiB\)/);
});

test("the metrics describe each machine", () => {
  const ledger = { ...LEDGER, releaseVersion: 5, waitingFor: [2, 3, 4], canDropPrevious: true };
  expect(samplesOf(logStatus({ channels: ["oracle", "audit"], machines: [ledger] }))).toEqual([
    "tsoracle_machine_active_version ledger 2",
    "tsoracle_machine_release_version ledger 5",
    "tsoracle_machine_awaited_members ledger 3",
    "tsoracle_machine_previous_deletable ledger 1",
    "tsoracle_machine_migration_failed ledger 0",
    "tsoracle_machine_differing_replicas ledger 0",
    "tsoracle_machine_rows ledger,invoices 1200",
    "tsoracle_machine_rows ledger,balances 34",
    "tsoracle_machine_hand_written audit 1",
  ]);
});

test("the metrics describe each consumer", () => {
  const current = { lag: 0, lagMs: 0, retentionUsed: 0, isLost: false };
  const consumers = [
    { name: "slow", lag: 12, lagMs: 4_500, retentionUsed: 0.25, isLost: false },
    { ...current, name: "failing", error: "no route to host" },
    { ...current, name: "lost", isLost: true },
    { ...current, name: "copy", rebuildMs: 2_500 },
  ];
  expect(samplesOf(logStatus({ machines: [{ ...LEDGER, consumers }] }))).toEqual(
    expect.arrayContaining([
      "tsoracle_machine_consumer_lag_changes ledger,slow 12",
      "tsoracle_machine_consumer_lag_seconds ledger,slow 4.5",
      "tsoracle_machine_consumer_retention_ratio ledger,slow 0.25",
      "tsoracle_machine_consumer_rebuild_seconds ledger,slow 0",
      "tsoracle_machine_consumer_rebuild_seconds ledger,copy 2.5",
      "tsoracle_machine_consumer_failing ledger,slow 0",
      "tsoracle_machine_consumer_failing ledger,failing 1",
      "tsoracle_machine_consumer_failing ledger,lost 1",
    ]),
  );
});

const RANGES = [
  { fromMs: 1_000, throughMs: 2_000 },
  { fromMs: 3_000, throughMs: 4_500 },
];

test("the metrics of an archive span its gaps, and have no times if nothing can be restored", () => {
  const read = (changes: Partial<ArchiveState>) => {
    const server = serverReadings({ log: withArchive(changes) });
    return ARCHIVE_SERIES.map((each) => each.read({ server, process: processReadings() }));
  };
  expect(read({ ranges: RANGES })).toEqual([0, 0.25, 1, 4.5, 1]);
  expect(read({ problem: "the disk is full" })).toEqual([1, 0.25, undefined, undefined, 0]);
});

test("the table of archives has a row for each node that keeps one", () => {
  const logs = [
    withArchive({ ranges: RANGES }),
    withArchive({ ranges: RANGES.slice(1), isStandby: true }),
    withArchive({ problem: "the disk is full" }),
    withArchive({}),
    logStatus(),
  ];
  expect(formatArchives(logs.map(logMessage)).map((line) => line.replace(/ {2,}/g, "|"))).toEqual([
    "",
    "ARCHIVE|NODE|RESTORES|STATE",
    "/a|1|1970-01-01T00:00:01.000Z to 1970-01-01T00:00:04.500Z, with 1 gap|writing, 250 ms behind",
    "/a|1|1970-01-01T00:00:03.000Z to 1970-01-01T00:00:04.500Z|standby, 250 ms behind",
    "/a|1|nothing|failing, 250 ms behind",
    "/a|1|nothing|starting",
  ]);
});

test.each([[undefined], [["oracle"]], [["custom-oracle"]]])(
  "a node with the channels %j reports no machines",
  (channels) => {
    const log = logStatus({ channels });
    expect(formatMachines([logMessage(log)])).toEqual([]);
    expect(selectMachines(logMessage(log))).toBeUndefined();
    expect(samplesOf(log)).toEqual([]);
  },
);

test("the page's figures of a command cover the last minute", () => {
  const meter = new CommandMeter("ledger", "issue");
  const memory = { stateBytes: 0, warningBytes: 1, maxStateBytes: 2 };
  const application = { isReady: true, memory, commands: [meter] };
  const server = serverReadings({ log: logStatus({ application }) });
  const history = new StatusHistory();
  for (let second = 0; second <= 120; second += 2) {
    const ms = second < 60 ? 1_000 : 10;
    if (second % 20 === 0) meter.countFailure(ms, new Error("aborted"));
    else meter.countCall(ms);
    history.record({ server, process: processReadings() }, 1_000 * second);
  }
  expect(history.commands).toEqual([
    {
      name: "ledger.issue",
      rate: 0.5,
      failures: [{ code: "other", count: 3 }],
      latency: { count: 30, median: expect.closeTo(10, -1), p99: expect.closeTo(10, -1) },
    },
  ]);
});

function withArchive(changes: Partial<ArchiveState>): LogStatus {
  const application = {
    isReady: true,
    memory: { stateBytes: 0, warningBytes: 1, maxStateBytes: 2 },
    commands: [],
    archive: { directory: "/a", isStandby: false, ranges: [], lagMs: 250, ...changes },
    problems: withCode("archive-failing", changes.problem),
  };
  return logStatus({ application });
}

function samplesOf(log: LogStatus): readonly string[] {
  const readings = { server: serverReadings({ log }), process: processReadings() };
  return MACHINE_SERIES.flatMap(({ name, read }) => {
    const samples = read(readings);
    if (!Array.isArray(samples)) return [];
    return samples.map(({ labels, value }) => `${name} ${Object.values(labels)} ${value}`);
  });
}
