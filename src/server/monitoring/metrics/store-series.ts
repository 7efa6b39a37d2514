/** Metrics for an external store, such as etcd or PostgreSQL. */
import type { StoreMember } from "../../../oracle/store-status.ts";
import type { Labelled, Readings, Series } from "./series-types.ts";

/** The maximum length of an error in a label, in characters. */
const ERROR_MAX = 200;

export const STORE_SERIES: readonly Series[] = [
  {
    name: "tsoracle_store_unavailable",
    type: "gauge",
    help: "1 while this server cannot use its store (etcd or PostgreSQL), otherwise 0.",
    read: ({ server: { store, storeError } }) => (storeError === undefined ? store && 0 : 1),
  },
  {
    name: "tsoracle_store_error_info",
    type: "gauge",
    help: "Always 1, with the store's last error as a label; present only while the store is unavailable.",
    labels: ["store_error"],
    read: ({ server: { storeError } }) =>
      storeError === undefined
        ? undefined
        : [{ labels: { store_error: storeError.slice(0, ERROR_MAX).toWellFormed() }, value: 1 }],
  },
  {
    name: "tsoracle_store_member_up",
    type: "gauge",
    help: "1 if the etcd member or PostgreSQL server responded to this server's last status request, otherwise 0.",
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
    help: "Database size at which the member refuses writes, in bytes; 2 GiB if an older etcd does not report it, and absent for PostgreSQL.",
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
