/** Reads the state in etcd for `tsoracle doctor`. The servers may keep running. */

import { type EtcdLocation, findFault } from "../../recovery/state/etcd.ts";
import { describeContents } from "../../recovery/state/stopped-node.ts";
import { withEtcd } from "../../stores/etcd/administration.ts";
import { type Leader, ROLLBACK_MARKER } from "../../stores/etcd/keys.ts";
import type { Inspection } from "./doctor-report.ts";

export async function inspectEtcd(access: EtcdLocation): Promise<Inspection> {
  return withEtcd(access, async (etcd) => {
    const { revision, leader, fence, head, tables, faults } = await etcd.read();
    const status = await etcd.status();
    const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
    const epoch = fence?.value.reign;
    const warnings = status?.warnings ?? [];
    const serves = leader?.value.endpoint;
    return {
      report: {
        kind: "state in etcd",
        prefix: access.prefix,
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
        kind: `state in etcd, below ${access.prefix}, at revision ${revision}`,
        serves: describeLeader(leader?.value),
        epoch: epoch === undefined ? "none yet" : `${epoch}`,
        "last commit":
          head === undefined
            ? "none yet"
            : `${head.value.commit} of epoch ${head.value.reign}, at revision ${head.revision}`,
        holds: describeContents(tables),
        ...Object.fromEntries(
          (status?.members ?? []).map(({ endpoint, version, problem }, at) => [
            `member ${at + 1}`,
            `${endpoint}, ${problem ?? `etcd ${version ?? "(unknown version)"}`}`,
          ]),
        ),
        ...Object.fromEntries(
          warnings.map(({ about, problem, advice }) => [`(${about})`, `${problem}. ${advice}`]),
        ),
      },
      fault: findFault(access, { fence, faults }),
    };
  });
}

function describeLeader(leader: Leader | undefined): string {
  if (leader === undefined) return "no server";
  if (leader.instance.startsWith(ROLLBACK_MARKER))
    return "no server can serve: etcd was rolled back";
  return leader.endpoint === "" ? "no server: an import holds the lock" : leader.endpoint;
}

function lastCommit({ reign, commit }: { readonly reign: bigint; readonly commit: number }) {
  return { epoch: reign, number: commit };
}
