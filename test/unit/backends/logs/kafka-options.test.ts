import { expect, test } from "vitest";
import { checkClient, describeFailure } from "../../../../src/backends/logs/kafka/client.ts";
import { createKafkaLog, type KafkaLogOptions } from "../../../../src/backends/logs/kafka/index.ts";

const client = { clientId: "test", bootstrapBrokers: ["127.0.0.1:0"] };

test.each([
  ["client.bootstrapBrokers", { client: undefined }],
  ["client.bootstrapBrokers", { client: { bootstrapBrokers: [] } }],
  ["client.bootstrapBrokers", { client: { bootstrapBrokers: "127.0.0.1:0" } }],
  ["client.bootstrapBrokers", { client: { bootstrapBrokers: ["127.0.0.1:0,127.0.0.1:0"] } }],
  ["client.bootstrapBrokers", { client: { bootstrapBrokers: ["SSL://127.0.0.1:0"] } }],
  ["client.requestTimeout", { client: { ...client, requestTimeout: 5 } }],
  ["topic", { topic: undefined }],
  ["deletesEntries", { deletesEntries: "false" }],
  ["snapshots", { snapshots: undefined }],
  ["snapshots", { snapshots: "s3://bucket/billing" }],
])("createKafkaLog refuses %s in %j", async (name, mistake) => {
  const options = { client, topic: "billing", snapshots: "/no/such/directory", ...mistake };
  await expect(createKafkaLog(options as unknown as KafkaLogOptions)).rejects.toMatchObject({
    code: "TSO_INVALID_OPTION",
    message: expect.stringContaining(`: ${name} `),
  });
});

test("only a client that reads every codec is accepted", () => {
  const check = (clientSoftwareVersion: string) => () => checkClient({ clientSoftwareVersion });
  for (const version of ["1.35.0", "2.9.0"]) expect(check(version)).toThrow(version);
  for (const version of ["2.15.0", "2.100.1"]) expect(check(version)).not.toThrow();
});

test("a failure names each nested reason once", () => {
  const refusal = new Error("failed.", { cause: new Error("refused") });
  const failure = new AggregateError([refusal, refusal, new Error("timed out")]);
  expect(describeFailure(failure)).toBe("failed: refused; timed out");
});
