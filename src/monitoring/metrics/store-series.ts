/** What a server reports about a store that other machines run, such as etcd. */
import type { StoreMember } from "../../oracle/store-status.ts";
import type { Labelled, Readings, Series } from "./series-types.ts";

export const STORE_SERIES: readonly Series[] = [
  {
    name: "tsoracle_store_member_up",
    type: "gauge",
    help: "1 if the member of the store (etcd) answered this server when it last asked, otherwise 0.",
    labels: ["member"],
    read: ofMembers(({ problem }) => (problem === undefined ? 1 : 0)),
  },
  {
    name: "tsoracle_store_database_bytes",
    type: "gauge",
    help: "Size of the database of the member, in bytes.",
    labels: ["member"],
    read: ofMembers(({ sizeBytes }) => sizeBytes),
  },
  {
    name: "tsoracle_store_quota_bytes",
    type: "gauge",
    help: "Size at which the member refuses every write, in bytes; 2 GiB where an older etcd does not tell.",
    labels: ["member"],
    read: ofMembers(({ quotaBytes }) => quotaBytes),
  },
  {
    name: "tsoracle_store_warning",
    type: "gauge",
    help: "Trouble of the store by its kind: 1 if it can wait, 2 if the store does not work or will not soon.",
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
