/** Reads the state in etcd or PostgreSQL for `tsoracle doctor`. The servers may keep running. */

import type { EtcdContents } from "../../backends/stores/etcd/administration.ts";
import type { StoreContents } from "../../backends/stores/shared/administration.ts";
import { describeContents } from "../../recovery/state/stopped-node.ts";
import {
  describeHolder,
  findFault,
  type StoreLocation,
  summariseHolder,
  withStore,
} from "../../recovery/state/store.ts";
import type { Inspection } from "./doctor-report.ts";

export async function inspectStore(location: StoreLocation): Promise<Inspection> {
  const { kind, place } = location;
  return withStore(location, async (store) => {
    const contents: StoreContents & Partial<EtcdContents> = await store.read();
    const { holder, head, tables, faults, revision, headRevision, epoch = head?.reign } = contents;
    const status = await store.status();
    const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
    const warnings = status?.warnings ?? [];
    const isBlocked = holder.type === "rollback" || holder.type === "import";
    return {
      report: {
        kind: `state in ${kind}`,
        ...place,
        revision,
        ...summariseHolder(holder),
        epoch,
        commit: head && { epoch: head.reign, number: head.commit, revision: headRevision },
        highWater,
        sequences,
        leases,
        faults,
        members: status?.members,
        warnings,
      },
      lines: {
        kind: `state in ${"prefix" in place ? `${kind}, below ${place.prefix}` : store.name}${formatRevision(revision)}`,
        serves: describeHolder(location, holder),
        ...(holder.type === "rollback" && {
          blocked: `${holder.reason}. See \`tsoracle recover --help\``,
        }),
        epoch: epoch === undefined ? "none yet" : `${epoch}`,
        "last commit":
          head === undefined
            ? "none yet"
            : `${head.commit} of epoch ${head.reign}${formatRevision(headRevision)}`,
        holds: describeContents(tables),
        ...Object.fromEntries(
          (status?.members ?? []).map(({ endpoint, version, problem }, at) => [
            `member ${at + 1}`,
            `${endpoint}, ${problem ?? `${kind} ${version ?? "(unknown version)"}`}`,
          ]),
        ),
        ...Object.fromEntries(
          warnings.map(({ about, problem, advice }) => [`(${about})`, `${problem}. ${advice}`]),
        ),
      },
      fault:
        findFault(location, contents) ?? (isBlocked ? describeHolder(location, holder) : undefined),
    };
  });
}

function formatRevision(revision: bigint | undefined): string {
  return revision === undefined ? "" : `, at revision ${revision}`;
}
