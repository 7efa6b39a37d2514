/**
 * Recovers a store that went back in time, for `tsoracle recover`. The state that remains is
 * treated as a backup of itself: it is raised, and merged into the store.
 */
import { EXIT, ExitError, usageError } from "../../base/exit-codes.ts";
import { isoTime } from "../../format.ts";
import type { StoreContents } from "../../stores/shared/administration.ts";
import type { GrantedSince, Restored } from "../plan.ts";
import { raiseBackup } from "../raise-backup.ts";
import { buildRestoreReport, type Report } from "../report.ts";
import { describeContents } from "./stopped-node.ts";
import {
  describeHolder,
  HOW_TO_STOP,
  mergeIntoStore,
  type StoreLocation,
  summariseHolder,
  withStore,
} from "./store.ts";

export interface RecoverStoreOptions {
  readonly location: StoreLocation;
  /** What the store is missing. If absent, nothing is changed. */
  readonly since: GrantedSince | undefined;
  /** Whether a stored sequence may be neither listed nor skipped. */
  readonly allowUnlistedKeys: boolean;
  /** Receives a report of the store's contents before anything is changed. */
  readonly onFound: (found: Report) => Promise<void>;
}

/** The same for every run, so that any run completes an interrupted one. */
const DIGEST = "recover";
/** The maximum number of keys that an error names. */
const NAMED_MAX = 10;

/** @throws ExitError, without changing anything, if servers could then grant a value again. */
export async function recoverStore(options: RecoverStoreOptions): Promise<Report> {
  const { location, since, allowUnlistedKeys, onFound } = options;
  return withStore(location, async (store) => {
    const contents = await store.read();
    const { holder, tables } = contents;
    const found = buildContentsReport(store.name, location, contents);
    await onFound(found);
    if (since === undefined)
      throw usageError(
        "nothing was changed: specify what the store is missing with --sequences FILE, --skip N or --nothing-is-missing (see --help). Servers that are running resume immediately afterwards, so stop them first if you use leases",
      );
    if (holder.type === "server")
      throw new ExitError(
        EXIT.failed,
        `the server at ${holder.endpoint} is serving from ${location.name}. ${HOW_TO_STOP}. If none is running, retry in a few seconds. Nothing was changed`,
      );
    if (since.list === undefined) checkComplete(location, contents);
    const restoredAtMs = Date.now();
    const restored = raiseBackup(tables, tables, since, restoredAtMs);
    if (!allowUnlistedKeys) refuseUnlistedKeys(restored);
    await mergeIntoStore(store, tables, { digest: DIGEST, restoredAtMs });
    const { value, lines } = buildRecoveredReport(restored, since);
    return { value: { ...found.value, ...value }, lines };
  });
}

/** `--skip` and `--nothing-is-missing` cannot account for sequences that are not stored. */
function checkComplete({ name }: StoreLocation, { tables, faults }: StoreContents): void {
  const isEmpty = tables.highWater === 0 && tables.sequenceCount === 0;
  if (!isEmpty && faults.length === 0) return;
  throw usageError(
    `the state in ${name} is ${isEmpty ? "missing" : "damaged"}, so sequences could restart at 0. Check that this is the location that the servers use. Then specify --sequences FILE with the next value of every sequence, or restore a backup with \`tsoracle import\`. Nothing was changed`,
  );
}

/** A warning would be too late, because waiting servers resume as soon as the mark is cleared. */
function refuseUnlistedKeys({ unlisted }: Restored): void {
  const keys = unlisted.filter(({ isSkipped }) => !isSkipped).map(({ key }) => JSON.stringify(key));
  if (keys.length === 0) return;
  const named = keys.slice(0, NAMED_MAX).join(", ") + (keys.length > NAMED_MAX ? ", ..." : "");
  throw usageError(
    `the list lacks ${keys.length} of the stored sequences, which could grant values again: ${named}. Add them to the list, or specify --skip N. If they are not missing any values, specify --allow-unlisted-keys. Nothing was changed`,
  );
}

/** The stored clock lags while there are leases, and the high water is ahead of real time. */
function buildContentsReport(
  name: string,
  location: StoreLocation,
  { holder, tables, faults }: StoreContents,
): Report {
  const { clock, highWater, sequenceCount: sequences, leaseCount: leases } = tables;
  const written = highWater === 0 ? {} : { after: isoTime(clock), before: isoTime(highWater) };
  return {
    value: {
      ...{ kind: `state in ${location.kind}`, ...location.place, ...summariseHolder(holder) },
      ...{ stored: { highWater, sequences, leases }, written, faults },
    },
    lines: [
      `store        ${name}`,
      `serves       ${describeHolder(location, holder)}`,
      ...(holder.type === "rollback" ? [`blocked      ${holder.reason}`] : []),
      `holds        ${describeContents(tables)}`,
      `last write   ${highWater === 0 ? "none" : `between ${written.after} and ${written.before}`}`,
      ...faults.map((fault) => `damaged      ${fault}`),
    ],
  };
}

function buildRecoveredReport(restored: Restored, { list, skip }: GrantedSince): Report {
  const { raised, created, unlisted, highWater } = restored;
  const isLoss = list !== undefined || skip !== undefined;
  const { value, lines } = buildRestoreReport(restored, "the last stored write", isLoss);
  return {
    value: { raised: raised.length, unlisted: unlisted.length, ...value },
    lines: [
      `timestamps   resume after ${isoTime(highWater)}`,
      `sequences    ${raised.length} raised, ${created.length} added`,
      ...(skip === undefined
        ? []
        : [`             --skip counts from the stored values: another run skips ${skip} more`]),
      ...lines,
      "The store is ready: servers that are running resume now, and the others can be started",
    ],
  };
}
