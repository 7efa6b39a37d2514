/** Metrics for an external store, such as etcd. */
import type { StoreMember } from "../../oracle/store-status.ts";
import type { Labelled, Readings, Series } from "./series-types.ts";

export const STORE_SERIES: readonly Series[] = [
  {
    name: "tsoracle_store_member_up",
    type: "gauge",
    help: "1 if the store (etcd) member responded to this server's last status request, otherwise 0.",
    labels: ["member"],
    read: ofMembers(({ problem }) => (problem === undefined ? 1 : 0)),
  },
  {
    name: "tsoracle_store_database_bytes",
    type: "gauge",
    help: "Size of the member's database, in bytes.",
    labels: ["member"],
    read: ofMembers(({ sizeBytes }) => sizeBytes),
  },
  {
    name: "tsoracle_store_quota_bytes",
    type: "gauge",
    help: "Database size at which the member refuses writes, in bytes; 2 GiB if an older etcd does not report it.",
    labels: ["member"],
    read: ofMembers(({ quotaBytes }) => quotaBytes),
  },
  {
    name: "tsoracle_store_warning",
    type: "gauge",
    help: "Store problems by kind: 1 for a warning, 2 if the store is failing or about to fail.",
    labels: ["about"],
    read: ({ server: { store } }) =>
      store?.warnings
        .filter(({ severity }) => severity !== "note")
        .map(({ about, severity }) => ({
          labels: { about },
          value: severity === "urgent" ? 2 : 1,
        })),
  },
];

function ofMembers(
  read: (member: StoreMember) => number | undefined,
): (readings: Readings) => readonly Labelled[] | undefined {
  return ({ server: { store } }) =>
    store?.members.flatMap((member) => {
      const value = read(member);
      return value === undefined ? [] : [{ labels: { member: member.endpoint }, value }];
    });
}
