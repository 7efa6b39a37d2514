/** Refuses a broker that lacks a request, and a topic that can lose, hide or reject an entry. */
import { setTimeout as sleep } from "node:timers/promises";
import { OracleError } from "../../../lib/base/errors.ts";
import { checkRequirements, type Requirement } from "../requirements.ts";
import type { Brokers } from "./brokers.ts";
import { type Client, type Connection, describeFailure } from "./client.ts";

type Settings = ReadonlyMap<string, string | undefined>;

/** The default of the option `maxEntryBytes`, and room for the header of a batch. */
const BATCH_BYTES = 513 * 1024;
const EXACT = {
  "cleanup.policy": "delete",
  "retention.ms": "-1",
  "retention.bytes": "-1",
  "unclean.leader.election.enable": "false",
  "flush.messages": "1",
};
const AT_LEAST = { replicas: 3, "min.insync.replicas": 2, "max.message.bytes": BATCH_BYTES };
/** A compacted topic rejects messages without a key. */
const ESSENTIAL = ["cleanup.policy"];

const REQUESTS = [
  "metadataV12",
  "describeConfigsV2",
  "produceV7",
  "fetchV13",
  "listOffsetsV4",
] as const;
const TOPIC_RESOURCE = 2;
/** Brokers learn of a topic only some time after its creation is acknowledged. */
const ATTEMPTS = { count: 4, pauseMs: 1_000 };

/** @throws OracleError TSO_INVALID_OPTION, or TSO_STORAGE if no broker describes the topic */
export async function checkTopic(
  brokers: Brokers,
  topic: string,
  acceptSettings: readonly string[] | undefined,
): Promise<void> {
  checkSettings(topic, await findSettings(brokers, topic), acceptSettings);
}

/** @throws OracleError TSO_INVALID_OPTION */
export function checkSettings(
  topic: string,
  settings: Settings,
  acceptSettings: readonly string[] | undefined,
): void {
  checkRequirements(`the topic ${topic}`, listRequirements(settings), acceptSettings);
}

function listRequirements(settings: Settings): readonly Requirement[] {
  const partitions = {
    setting: "partitions",
    value: settings.get("partitions"),
    expected: "1, or every writer must use partition 0, because no other is read",
    isMet: settings.get("partitions") === "1",
  };
  const exact = Object.entries(EXACT).map(([setting, expected]) => {
    const value = settings.get(setting);
    const isEssential = ESSENTIAL.includes(setting);
    return { setting, value, expected, isMet: value === expected, isEssential };
  });
  const atLeast = Object.entries(AT_LEAST).map(([setting, least]) => {
    const value = settings.get(setting);
    return { setting, value, expected: `at least ${least}`, isMet: Number(value) >= least };
  });
  return [partitions, ...exact, ...atLeast];
}

async function findSettings(brokers: Brokers, topic: string): Promise<Settings> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await brokers.askAny((connection) => readSettings(brokers, connection, topic));
    } catch (cause) {
      if (attempt === ATTEMPTS.count) {
        throw new OracleError(
          "TSO_STORAGE",
          `cannot read the settings of the topic ${topic}: ${describeFailure(cause)}. Check that the topic exists, and the addresses, tls and sasl in the option client`,
          { cause },
        );
      }
    }
    await sleep(ATTEMPTS.pauseMs);
  }
}

async function readSettings(
  brokers: Brokers,
  connection: Connection,
  topic: string,
): Promise<Settings> {
  await checkRequests(brokers.client, connection);
  const { topics } = await brokers.readMetadata(connection, topic);
  const partitions = topics[0]?.partitions ?? [];
  const used = partitions.find(({ partitionIndex }) => partitionIndex === 0);
  const { results } = await brokers.client.describeConfigsV2.api.async(connection, [
    { resourceType: TOPIC_RESOURCE, resourceName: topic, configurationKeys: null },
  ]);
  return new Map(results[0]?.configs.map(({ name, value }) => [name, value ?? undefined]))
    .set("partitions", String(partitions.length))
    .set("replicas", String(used?.replicaNodes.length ?? 0));
}

/** A broker would answer a request that it lacks by closing the connection, without a reason. */
async function checkRequests(client: Client, connection: Connection): Promise<void> {
  const { apiKeys } = await client.apiVersionsV3.api.async(
    connection,
    client.clientSoftwareName,
    client.clientSoftwareVersion,
  );
  const missing = REQUESTS.filter((name) => {
    const { key, version } = client[name].api;
    const offered = apiKeys.find(({ apiKey }) => apiKey === key);
    return offered === undefined || version < offered.minVersion || version > offered.maxVersion;
  });
  if (missing.length > 0) {
    throw new Error(`the broker lacks ${missing.join(" and ")} from the protocol of Kafka 3.5`);
  }
}
