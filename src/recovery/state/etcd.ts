/** The state of servers that keep it in etcd, for commands that work without a server. */
import { messageOf, OracleError } from "../../base/errors.ts";
import type { Inspection } from "../../cli/data/doctor-report.ts";
import { CliError, EXIT } from "../../cli/io/exit-codes.ts";
import { etcdOptions } from "../../cli/options/etcd-options.ts";
import type { EtcdFlags } from "../../cli/serve/etcd.ts";
import type { OracleChange, OracleTables } from "../../oracle/rules/state.ts";
import {
  type OracleInEtcd,
  type ReadContents,
  withEtcd,
} from "../../stores/etcd/administration.ts";
import { type Leader, SET_BACK } from "../../stores/etcd/keys.ts";
import { holdsText } from "./stopped-node.ts";

const HOW_TO_STOP =
  "Stop all servers that use it, those that wait, too: end each `tsoracle serve etcd` with SIGTERM";

function servesText(leader: Leader | undefined): string {
  if (leader === undefined) return "no server";
  if (leader.instance.startsWith(SET_BACK)) return "no server may: etcd was set back";
  return leader.endpoint === "" ? "none: an import holds it" : leader.endpoint;
}

/** For `doctor`. Servers may go on meanwhile. */
export async function inspectEtcd(flags: EtcdFlags): Promise<Inspection> {
  return connected(flags, async (etcd) => {
    const { revision, leader, fence, head, tables, faults } = await etcd.read();
    const status = await etcd.status();
    const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
    const epoch = fence?.value.reign;
    const warnings = status?.warnings ?? [];
    const serves = leader?.value.endpoint;
    return {
      report: {
        kind: "state in etcd",
        prefix: flags.etcdPrefix,
        revision,
        serving: serves === "" ? undefined : serves,
        epoch,
        commit: head && { ...lastCommit(head.value), revision: head.revision },
        highWater,
        sequences,
        leases,
        faults,
        members: status?.members,
        warnings,
      },
      lines: {
        kind: `state in etcd, below ${flags.etcdPrefix}, at revision ${revision}`,
        serves: servesText(leader?.value),
        epoch: epoch === undefined ? "none yet" : `${epoch}`,
        "last commit":
          head === undefined
            ? "none yet"
            : `${head.value.commit} of epoch ${head.value.reign}, at revision ${head.revision}`,
        holds: holdsText(tables),
        ...Object.fromEntries(
          (status?.members ?? []).map(({ endpoint, version, problem }, at) => [
            `member ${at + 1}`,
            `${endpoint}, ${problem ?? `etcd ${version ?? "of an unknown release"}`}`,
          ]),
        ),
        ...Object.fromEntries(
          warnings.map(({ about, problem, advice }) => [`(${about})`, `${problem}. ${advice}`]),
        ),
      },
      fault: fence === undefined && faults.length === 0 ? noOracle(flags) : faultText(faults),
    };
  });
}

function faultText(faults: readonly string[]): string | undefined {
  return faults.length === 0 ? undefined : `the state is damaged:\n${faults.join("\n")}`;
}

function noOracle({ etcdPrefix }: EtcdFlags): string {
  return `there is no oracle in etcd below ${etcdPrefix}`;
}

function lastCommit({ reign, commit }: { readonly reign: bigint; readonly commit: number }) {
  return { epoch: reign, number: commit };
}

/**
 * The state of one moment; a server may go on meanwhile.
 * @throws CliError if it is damaged, or there is none
 */
export async function readEtcd(flags: EtcdFlags): Promise<ReadContents> {
  const contents = await connected(flags, (etcd) => etcd.read());
  const fault = faultText(contents.faults);
  if (fault !== undefined) throw new CliError(EXIT.failed, fault);
  if (contents.fence === undefined) throw new CliError(EXIT.failed, noOracle(flags));
  return contents;
}

/**
 * The state, complete.
 * @throws CliError while a server serves: what it grants next would be missing
 */
export async function readStoppedEtcd(flags: EtcdFlags): Promise<ReadContents> {
  const contents = await readEtcd(flags);
  checkStopped(contents, flags);
  return contents;
}

function checkStopped({ leader }: ReadContents, { etcdPrefix }: EtcdFlags): void {
  if (leader === undefined) return;
  const { endpoint, instance } = leader.value;
  if (instance.startsWith(SET_BACK)) return; // what is left of it may be read
  throw new CliError(
    EXIT.failed,
    endpoint === ""
      ? `an import into ${etcdPrefix} is under way, or was cut off: repeat it first`
      : `the server at ${endpoint} serves from ${etcdPrefix}, and a copy would lack what it grants next. ${HOW_TO_STOP}`,
  );
}

/** The state that an import would merge into. It may be empty, or a part of an earlier import. */
export async function readEtcdTarget(flags: EtcdFlags): Promise<OracleTables> {
  return (await connected(flags, (etcd) => etcd.read())).tables;
}

/** Returns the changes made to the state in etcd. See `importInto`. */
export async function importIntoEtcd(
  flags: EtcdFlags,
  imported: OracleTables,
  file: string,
  restoredAtMs?: number,
): Promise<readonly OracleChange[]> {
  return connected(flags, (etcd) => etcd.merge(imported, file, restoredAtMs)).catch(
    (error: unknown) => {
      if (error instanceof OracleError && error.code === "TSO_LOCKED")
        throw new CliError(EXIT.failed, `${messageOf(error)}. Nothing was changed`);
      throw error;
    },
  );
}

async function connected<T>(
  flags: EtcdFlags,
  work: (etcd: OracleInEtcd) => Promise<T>,
): Promise<T> {
  return withEtcd(await etcdOptions(flags), work);
}
