/** Formats a cluster's status as text and as JSON. */

import {
  LogStatus_DiskRoom,
  LogStatus_Role,
  SnapshotWork_Type,
  type StatusResponse,
  StatusResponse_Role,
  type StoreMember,
  type StoreStatus,
  StoreWarning_Severity,
} from "../../lib/gen/tsoracle/node/v1/node.ts";
import { formatSize, formatSmallSize } from "../../lib/platform/format.ts";
import type { Finding, FindingCode } from "../../server/findings/finding.ts";
import { formatColumns } from "../io/columns.ts";
import type { NodeResponse } from "../remote/leader-calls.ts";
import { findClockProblems } from "./clocks.ts";
import {
  type ClusterReport,
  epochOf,
  isWaiting,
  type NodeReport,
  type SeenStore,
} from "./health.ts";
import { formatArchives, formatMachines, formatMemory, selectMachines } from "./machines.ts";
import { readFindings } from "./node-findings.ts";

/** The report shows these notes in other places. */
const SHOWN_ELSEWHERE: readonly string[] = [
  "last-fault",
  "limits-waiting",
  "store-problem",
] satisfies FindingCode[];

/** Returns the full report for JSON output, with the field names of the protocol. */
export function reportDocument({
  health,
  summary,
  mayFail,
  findings,
  nodes,
}: ClusterReport): object {
  const responses = nodes.map(({ response }) => response);
  return {
    health,
    summary,
    mayFail,
    findings: findings.map(formatFinding),
    nodes: nodes.map((node) => nodeDocument(node, responses)),
  };
}

function formatFinding({ problem, advice }: Finding<string>): string {
  return advice === "" ? problem : `${problem}. ${advice}`;
}

function nodeDocument(
  { response, node, leads, lag }: NodeReport,
  responses: readonly NodeResponse[],
): object {
  const { endpoint } = response;
  if (response.type === "unreachable") return { endpoint, node, problem: response.problem };
  const { role, log, store, certificates, ...status } = response.status;
  const findings = [
    ...readFindings(endpoint, response.status),
    ...findClockProblems(response, responses),
  ];
  return {
    endpoint,
    node,
    role: enumName(StatusResponse_Role, role),
    leads,
    lag,
    ...status,
    epoch: epochOf(response.status),
    findings: findings.length === 0 ? undefined : findings,
    certificates: certificates.length === 0 ? undefined : certificates,
    log: log && logDocument(log),
    store: store && storeDocument(store),
  };
}

function storeDocument({ warnings, ...store }: StoreStatus): object {
  return {
    ...store,
    warnings: warnings.map((each) => ({
      ...each,
      severity: enumName(StoreWarning_Severity, each.severity),
    })),
  };
}

function logDocument(log: NonNullable<StatusResponse["log"]>): object {
  const { machines, handWrittenMachines, ...rest } = log;
  return {
    ...rest,
    ...selectMachines({ machines, handWrittenMachines }),
    role: enumName(LogStatus_Role, log.role),
    diskRoom: enumName(LogStatus_DiskRoom, log.diskRoom),
    work: log.work.map((each) => ({ ...each, type: enumName(SnapshotWork_Type, each.type) })),
  };
}

/** Returns the short name of an enum value, such as `follower` for ROLE_FOLLOWER. */
function enumName(names: Readonly<Record<string, number>>, value: number): string {
  const name = Object.keys(names).find((each) => names[each] === value) ?? "UNRECOGNIZED";
  return name.slice(name.lastIndexOf("_") + 1).toLowerCase();
}

/**
 * Returns the summary, the findings, the tables of nodes and machines, and remarks. Remarks leave
 * the health `ok`, because during a rolling upgrade the operator waits for that after each node.
 */
export function reportLines({
  summary,
  findings,
  notes,
  nodes,
  store,
}: ClusterReport): readonly string[] {
  const namesByVersion = new Map<string, readonly string[]>();
  const remarks = nodes.flatMap(({ response, node }) => {
    if (response.type === "unreachable") return [];
    const name = node === undefined ? response.endpoint : `node ${node}`;
    const { lastFault, waitingLimits, reuseConfirmationMs: reuseMs, version } = response.status;
    namesByVersion.set(version, [...(namesByVersion.get(version) ?? []), name]);
    return [
      ...(lastFault === "" ? [] : [`last fault of ${name}: ${lastFault}`]),
      ...(waitingLimits === undefined ? [] : [`limits of ${name}: ${waitingLimits}`]),
      ...(reuseMs === undefined ? [] : [`${name} reuses confirmations: ${reuseMs} ms`]),
    ];
  });
  remarks.push(...notes.filter(({ code }) => !SHOWN_ELSEWHERE.includes(code)).map(formatFinding));
  const versions = [...namesByVersion].map(([each, names]) => `${each} on ${names.join(", ")}`);
  if (versions.length > 1) remarks.push(`mixed versions: ${versions.join("; ")}`);
  const logs = nodes.flatMap(({ response }) =>
    response.type === "responded" ? (response.status.log ?? []) : [],
  );
  return [
    summary,
    ...findings.flatMap(({ problem, advice }) => [
      `  ${problem}`,
      ...(advice === "" ? [] : [`    ${advice}`]),
    ]),
    "",
    ...formatTable(nodes),
    ...formatMemory(logs),
    ...formatMachines(logs),
    ...formatArchives(logs),
    ...(store === undefined ? [] : ["", ...formatStore(store)]),
    ...(remarks.length === 0 ? [] : ["", ...remarks]),
  ];
}

/** The columns for nodes that responded. A column is omitted if no node has a value for it. */
const COLUMNS: readonly (readonly [
  title: string,
  cell: (node: NodeReport, status: StatusResponse) => string | undefined,
])[] = [
  [
    "ROLE",
    ({ isLearner }, { role, log }) => {
      if (log === undefined) return enumName(StatusResponse_Role, role);
      return isLearner && log.role === LogStatus_Role.ROLE_FOLLOWER
        ? "learner"
        : enumName(LogStatus_Role, log.role);
    },
  ],
  [
    "SERVES",
    (_, status) => {
      if (status.serving) return "yes";
      if (isWaiting(status)) return "waits";
      return status.role === StatusResponse_Role.ROLE_FOLLOWER ? undefined : "no";
    },
  ],
  ["EPOCH", (_, status) => epochOf(status)?.toString()],
  ["DECIDED", (_, { log }) => log?.decidedThrough.toLocaleString("en-US")],
  ["APPLIED", (_, { log }) => log?.appliedThrough.toLocaleString("en-US")],
  ["LAG", ({ lag }) => lag?.toLocaleString("en-US")],
  [
    "HIGH WATER",
    (_, { highWaterMs }) =>
      highWaterMs === 0n ? undefined : new Date(Number(highWaterMs)).toISOString(),
  ],
  ["UP", (_, { uptimeSeconds }) => formatAge(uptimeSeconds)],
];

function formatTable(nodes: readonly NodeReport[]): readonly string[] {
  const columns = COLUMNS.filter(([, cell]) =>
    nodes.some(
      (node) =>
        node.response.type === "responded" && cell(node, node.response.status) !== undefined,
    ),
  );
  const numbered = nodes.some(({ node }) => node !== undefined);
  const rows = nodes.map((report): readonly string[] => {
    const { response, node, leads } = report;
    const start = [
      leads ? "*" : "",
      ...(numbered ? [node === undefined ? "-" : `${node}`] : []),
      response.endpoint,
    ];
    if (response.type === "unreachable") return [...start, response.problem];
    return [...start, ...columns.map(([, cell]) => cell(report, response.status) ?? "-")];
  });
  const titles = [
    "",
    ...(numbered ? ["NODE"] : []),
    "ENDPOINT",
    ...columns.map(([title]) => title),
  ];
  return formatColumns(titles, rows);
}

function formatStore({ kind, seenBy, members, warnings }: SeenStore): readonly string[] {
  const rows = members.map((member) => {
    const { endpoint, problem, leads, version = "-" } = member;
    const start = [leads === true ? "*" : "", endpoint];
    return problem === undefined
      ? [...start, version, formatDatabaseSize(member)]
      : [...start, problem];
  });
  const notes = warnings.filter(({ severity }) => severity === StoreWarning_Severity.SEVERITY_NOTE);
  return [
    `${kind}, as ${seenBy} sees it:`,
    ...formatColumns(["", "MEMBER", "VERSION", "DATABASE"], rows),
    ...notes.map(({ problem, advice }) => `${problem}. ${advice}`),
  ];
}

function formatDatabaseSize({ sizeBytes, quotaBytes, isQuotaAssumed }: StoreMember): string {
  if (sizeBytes === undefined) return "-";
  if (quotaBytes === undefined) return formatSmallSize(sizeBytes);
  return `${formatSize(sizeBytes)} of ${formatSize(quotaBytes)}${isQuotaAssumed ? ", if the quota is the default" : ""}`;
}

function formatAge(seconds: number): string {
  if (seconds < 60) return `${Math.floor(seconds)}s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)}m`;
  return seconds < 86_400 ? `${Math.floor(seconds / 3_600)}h` : `${Math.floor(seconds / 86_400)}d`;
}
