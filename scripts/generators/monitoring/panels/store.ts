/** The dashboard row for servers that store their state in etcd or PostgreSQL. */
import { NODE, type Row, STORE_ONLY } from "./panel.ts";

const MEMBER = "{{instance}}: {{member}}";

export const store: Row = {
  title: "Store (servers on etcd or PostgreSQL)",
  panels: [
    {
      title: "Access to the store",
      description:
        "A server that cannot use its store does not serve. `tsoracle status` shows the store's " +
        "last error.",
      type: "states",
      width: 24,
      queries: [{ query: "tsoracle_store_unavailable", legend: NODE }],
      states: [
        { value: 0, text: "available", color: "green" },
        { value: 1, text: "unavailable", color: "red" },
      ],
      without: STORE_ONLY,
    },
    {
      title: "Member availability",
      description:
        "Each server regularly checks all etcd members, or the PostgreSQL server. etcd needs a " +
        "majority of its members.",
      type: "states",
      width: 8,
      queries: [{ query: "tsoracle_store_member_up", legend: MEMBER }],
      states: [
        { value: 0, text: "down", color: "red" },
        { value: 1, text: "up", color: "green" },
      ],
      without: STORE_ONLY,
    },
    {
      title: "Database size",
      description:
        "Usage of the etcd quota. At 100%, etcd rejects all writes. The database keeps growing " +
        "unless etcd runs with --auto-compaction-retention. PostgreSQL has no quota, so the " +
        "panel is empty for it.",
      type: "lines",
      unit: "percentunit",
      width: 8,
      queries: [
        { query: "tsoracle_store_database_bytes / tsoracle_store_quota_bytes", legend: MEMBER },
      ],
      steps: [
        [0, "green"],
        [0.75, "orange"],
        [0.9, "red"],
      ],
      without: STORE_ONLY,
    },
    {
      title: "Warnings",
      description:
        "Warnings about the store, by kind. `tsoracle status` shows the details and the " +
        "recommended action.",
      type: "states",
      width: 8,
      queries: [
        {
          query: "max by (about) (tsoracle_store_warning)",
          legend: "{{about}}",
          emptyWhen: "there is no warning",
        },
      ],
      states: [
        { value: 1, text: "warning", color: "orange" },
        { value: 2, text: "urgent", color: "red" },
      ],
      without: "none",
    },
  ],
};
