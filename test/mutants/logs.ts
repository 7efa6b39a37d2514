import type { Mutant } from "./mutant.ts";

const jetstream = ["test/process/backends/logs/jetstream.test.ts"] as const;
const unanswered = ["test/unit/backends/logs/jetstream-unanswered.test.ts"] as const;
const replicas = ["test/unit/backends/logs/jetstream-servers.test.ts"] as const;
const postgres = ["test/process/backends/logs/postgres.test.ts"] as const;
const servers = ["test/process/backends/logs/postgres-servers.test.ts"] as const;

export const LOG_MUTANTS: readonly Mutant[] = [
  {
    name: "accepting one setting of a log accepts all",
    edits: [
      {
        file: "src/backends/logs/requirements.ts",
        find: "!acceptSettings.includes(setting)",
        replace: "acceptSettings.length === 0",
      },
    ],
    tests: ["test/unit/backends/logs/requirements.property.test.ts"],
  },
  {
    name: "a JetStream read outlives its connection",
    edits: [
      {
        file: "src/backends/logs/jetstream/read.ts",
        find: "connection.disconnectListeners.add(end);",
        replace: "",
      },
    ],
    tests: jetstream,
  },
  {
    name: "a JetStream read waits for a consumer on a silent server",
    edits: [
      {
        file: "src/backends/logs/jetstream/consumer.ts",
        find: "[first, ...later]",
        replace: "[first]",
      },
    ],
    tests: jetstream,
  },
  {
    name: "the JetStream log flushes its socket to a silent server",
    edits: [
      {
        file: "src/backends/logs/jetstream/connection.ts",
        find: "?.socket?.destroy()",
        replace: "",
      },
    ],
    tests: jetstream,
  },
  {
    name: "an unanswered JetStream query is repeated for less than three elections",
    edits: [
      {
        file: "src/backends/logs/jetstream/unanswered.ts",
        find: "REPEAT_MS = 30_000",
        replace: "REPEAT_MS = 10_000",
      },
    ],
    tests: unanswered,
  },
  {
    name: "an unanswered JetStream query is repeated without a limit",
    edits: [
      {
        file: "src/backends/logs/jetstream/unanswered.ts",
        find: "endsAt ??= ",
        replace: "endsAt = ",
      },
    ],
    tests: unanswered,
  },
  {
    name: "an unanswered JetStream query is repeated without a pause",
    edits: [
      {
        file: "src/backends/logs/jetstream/unanswered.ts",
        find: "PAUSE_MS = 250",
        replace: "PAUSE_MS = 5",
      },
    ],
    tests: unanswered,
  },
  {
    name: "JetStream's flushing is checked on a majority only",
    edits: [
      {
        file: "src/backends/logs/jetstream/servers.ts",
        find: "? listRunning(group) :",
        replace: "? [] :",
      },
    ],
    tests: replicas,
  },
  {
    name: "JetStream's flushing is read from another cluster",
    edits: [
      {
        file: "src/backends/logs/jetstream/servers.ts",
        find: "if (group.name && group.name !== connected.cluster) return true;",
        replace: "if (group.name) return true;",
      },
    ],
    tests: replicas,
  },
  {
    name: "JetStream's flushing needs no majority while replicas are silent",
    edits: [
      {
        file: "src/backends/logs/jetstream/servers.ts",
        find: "2 * seen.size > members.length",
        replace: "seen.size > 0",
      },
    ],
    tests: replicas,
  },
  {
    name: "the PostgreSQL log connects without a time limit",
    edits: [
      {
        file: "src/backends/logs/postgres/database.ts",
        find: "connectionTimeoutMillis: timeoutMs,",
        replace: "",
      },
    ],
    tests: postgres,
  },
  {
    name: "an abandoned append keeps waiting for PostgreSQL's lock",
    edits: [
      {
        file: "src/backends/logs/postgres/database.ts",
        find: "LOCK_SHARE = 0.8",
        replace: "LOCK_SHARE = 0",
      },
    ],
    tests: postgres,
  },
  {
    name: "the PostgreSQL log reads from a standby",
    edits: [
      {
        file: "src/backends/logs/postgres/log.ts",
        find: "checkPrimary(rows[0]?.isStandby);",
        replace: "",
      },
    ],
    tests: postgres,
  },
  {
    name: "the PostgreSQL log accepts a cached sequence",
    edits: [
      {
        file: "src/backends/logs/postgres/settings.ts",
        find: "await checkSequence(query, table);",
        replace: "",
      },
    ],
    tests: postgres,
  },
  {
    name: "the PostgreSQL log takes a standby for a logical consumer",
    edits: [
      {
        file: "src/backends/logs/postgres/settings.ts",
        find: " WHERE datid IS NOT NULL",
        replace: "",
      },
    ],
    tests: postgres,
  },
  {
    name: "the application's time limit cancels a trim of the PostgreSQL log",
    edits: [
      {
        file: "src/backends/logs/postgres/database.ts",
        find: "SET LOCAL statement_timeout = 0; ",
        replace: "",
      },
    ],
    tests: postgres,
  },
  {
    name: "an append to PostgreSQL ignores the settings",
    edits: [
      {
        file: "src/backends/logs/postgres/settings.ts",
        find: '.join(" AND ")',
        replace: '.join(" OR ")',
      },
    ],
    tests: postgres,
  },
  {
    name: "an append to PostgreSQL ignores acceptSettings",
    edits: [
      {
        file: "src/backends/logs/postgres/settings.ts",
        find: "isEssential || !options.acceptSettings?.includes(setting)",
        replace: "true",
      },
    ],
    tests: postgres,
  },
  {
    name: "an append to PostgreSQL does not name a standby",
    edits: [
      {
        file: "src/backends/logs/postgres/log.ts",
        find: "error?.code === READ_ONLY_TRANSACTION",
        replace: "false",
      },
    ],
    tests: servers,
  },
  {
    name: "the PostgreSQL log keeps a connection to a demoted primary",
    edits: [
      {
        file: "src/backends/logs/postgres/database.ts",
        find: "client.release(true);",
        replace: "client.release();",
      },
    ],
    tests: servers,
  },
  {
    name: "the PostgreSQL log skips a row without bytes",
    edits: [
      {
        file: "src/backends/logs/postgres/log.ts",
        find: "if (entries.length >= 2) break;",
        replace: "if (entries.length >= 0) continue;",
      },
    ],
    tests: postgres,
  },
  {
    name: "the PostgreSQL log waits silently at a row without bytes",
    edits: [
      {
        file: "src/backends/logs/postgres/log.ts",
        find: "if (entries.length >= 2) break;",
        replace: "if (entries.length >= 1) break;",
      },
    ],
    tests: postgres,
  },
  {
    name: "a PostgreSQL trim deletes the record of the timeline",
    edits: [
      {
        file: "src/backends/logs/postgres/log.ts",
        find: "`position >= 0 AND position <",
        replace: "`position <",
      },
    ],
    tests: servers,
  },
  {
    name: "an append to PostgreSQL accepts a new timeline",
    edits: [
      {
        file: "src/backends/logs/postgres/timeline.ts",
        find: "if (recorded !== undefined && hasForked(recorded, current)) return;",
        replace: "",
      },
    ],
    tests: servers,
  },
  {
    name: "a start on PostgreSQL ignores a failover after its first check",
    edits: [
      {
        file: "src/backends/host-log/node.ts",
        find: "were lost.\n      refuseStart(await findRefusal());",
        replace: "were lost.",
      },
    ],
    tests: servers,
  },
  {
    name: "a leader on PostgreSQL lets no node start after a lossless switchover",
    edits: [
      {
        file: "src/backends/host-log/node.ts",
        find: "      void this.#keepStartsPossible(findRefusal);\n",
        replace: "",
      },
    ],
    tests: servers,
  },
];
