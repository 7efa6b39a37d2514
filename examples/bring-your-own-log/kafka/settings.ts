/** Refuses a topic on which Kafka can lose, hide or reject an entry. */
import { type Admin, ConfigResourceTypes } from "@platformatic/kafka";

/** The default of the option `maxEntryBytes`, and room for the header of a batch. */
const BATCH_BYTES = 513 * 1024;

const EXACT = {
  "cleanup.policy": "delete",
  "retention.ms": "-1",
  "retention.bytes": "-1",
  "unclean.leader.election.enable": "false",
  "flush.messages": "1",
};
const AT_LEAST = { "min.insync.replicas": 2, "max.message.bytes": BATCH_BYTES };

/** The options of `admin.createTopics` for a topic that passes the check. */
export const SAFE_TOPIC = {
  partitions: 1,
  replicas: 3,
  configs: Object.entries({ ...EXACT, ...AT_LEAST }).map(([name, value]) => ({
    name,
    value: String(value),
  })),
};

export async function checkTopic(admin: Admin, topic: string): Promise<void> {
  const settings = await readSettings(admin, topic);
  const describe = (name: string, expected: string) =>
    `${name} is ${settings.get(name)}, but must be ${expected}`;
  const problems = [
    ...Object.entries({ ...EXACT, partitions: String(SAFE_TOPIC.partitions) })
      .filter(([name, value]) => settings.get(name) !== value)
      .map(([name, value]) => describe(name, value)),
    ...Object.entries({ ...AT_LEAST, replicas: SAFE_TOPIC.replicas })
      .filter(([name, least]) => Number(settings.get(name) ?? 0) < least)
      .map(([name, least]) => describe(name, `at least ${least}`)),
  ];
  if (problems.length > 0) {
    throw new Error(`the topic ${topic} is not safe for numbers: ${problems.join("; ")}`);
  }
}

async function readSettings(admin: Admin, topic: string) {
  const { topics } = await admin.metadata({ topics: [topic] });
  const partitions = topics.get(topic)?.partitions ?? [];
  const configurationKeys = Object.keys({ ...EXACT, ...AT_LEAST });
  const [described] = await admin.describeConfigs({
    resources: [
      { resourceType: ConfigResourceTypes.TOPIC, resourceName: topic, configurationKeys },
    ],
  });
  return new Map(described?.configs.map(({ name, value }) => [name, value]))
    .set("partitions", String(partitions.length))
    .set("replicas", String(partitions[0]?.replicas.length ?? 0));
}
