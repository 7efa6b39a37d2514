/** The status of a store that other machines run, for `tsoracle.node.v1`. */
import {
  type StoreStatus as StoreMessage,
  StoreWarning_Severity,
} from "../../gen/tsoracle/node/v1/node.ts";
import type { StoreStatus } from "../../oracle/store-status.ts";

const SEVERITIES = {
  note: StoreWarning_Severity.SEVERITY_NOTE,
  warning: StoreWarning_Severity.SEVERITY_WARNING,
  urgent: StoreWarning_Severity.SEVERITY_URGENT,
} as const;

export function storeMessage({ kind, askedAtMs, members, warnings }: StoreStatus): StoreMessage {
  return {
    kind,
    askedAtMs: BigInt(askedAtMs),
    members: members.map(({ sizeBytes, usedBytes, quotaBytes, alarms, ...member }) => ({
      ...member,
      sizeBytes: optional(sizeBytes),
      usedBytes: optional(usedBytes),
      quotaBytes: optional(quotaBytes),
      alarms: [...alarms],
    })),
    warnings: warnings.map(({ severity, about, problem, advice, members }) => ({
      severity: SEVERITIES[severity],
      about,
      problem,
      advice,
      members: [...members],
    })),
  };
}

function optional(value: number | undefined): bigint | undefined {
  return value === undefined ? undefined : BigInt(value);
}
