/**
 * Refuses the settings with which JetStream can lose an entry or a snapshot. A client cannot see the
 * servers' `sync_interval`, which must be `always`: by default, they flush every two minutes.
 */
import { jetstreamManager, type StreamConfig } from "@nats-io/jetstream";
import type { NatsConnection } from "@nats-io/transport-node";

/** The default of the option `maxEntryBytes`. */
const ENTRY_BYTES = 512 * 1024;

type Rule = readonly [setting: keyof StreamConfig, isSafe: boolean, expected: string];

export async function checkSettings(
  connection: NatsConnection,
  name: string,
  { deletesEntries, snapshots }: { deletesEntries: boolean; snapshots: string },
): Promise<void> {
  const { streams } = await jetstreamManager(connection);
  const { config: log } = await streams.info(name);
  const { config: bucket } = await streams.info(`OBJ_${snapshots}`);
  const problems = [
    ...listProblems(bucket, listDurabilityRules(bucket)),
    ...listProblems(log, [
      ...listDurabilityRules(log),
      ["allow_rollup_hdrs", !log.allow_rollup_hdrs, "false, or a writer can purge the stream"],
      ["deny_delete", log.deny_delete, "true, or a single entry can be deleted"],
      [
        "deny_purge",
        !(deletesEntries && log.deny_purge),
        "false, so that the stream can be trimmed",
      ],
      [
        "max_msg_size",
        log.max_msg_size <= 0 || log.max_msg_size >= ENTRY_BYTES,
        `at least ${ENTRY_BYTES}`,
      ],
    ]),
  ];
  const payload = connection.info?.max_payload ?? ENTRY_BYTES;
  if (payload < ENTRY_BYTES) {
    problems.push(`max_payload is ${payload}, but must be at least ${ENTRY_BYTES}`);
  }
  if (problems.length > 0) {
    throw new Error(`JetStream is not safe for numbers: ${problems.join("; ")}`);
  }
}

function listDurabilityRules(config: StreamConfig): readonly Rule[] {
  const isUnlimited = config.max_msgs <= 0 && config.max_bytes <= 0;
  return [
    ["storage", config.storage === "file", "file"],
    ["num_replicas", config.num_replicas >= 3, "at least 3"],
    ["persist_mode", config.persist_mode !== "async", "default"],
    ["no_ack", !config.no_ack, "false"],
    ["retention", config.retention === "limits", "limits, or reading an entry deletes it"],
    ["max_age", config.max_age === 0, "0, or old entries expire"],
    ["allow_msg_ttl", !config.allow_msg_ttl, "false, or single entries can expire"],
    ["max_msgs_per_subject", config.max_msgs_per_subject <= 0, "unlimited"],
    ["discard", isUnlimited || config.discard === "new", "new, or a full stream drops old entries"],
  ];
}

function listProblems(config: StreamConfig, rules: readonly Rule[]): string[] {
  return rules
    .filter(([, isSafe]) => !isSafe)
    .map(
      ([setting, , expected]) =>
        `${setting} of ${config.name} is ${config[setting]}, but must be ${expected}`,
    );
}
