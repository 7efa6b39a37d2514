import { expect, test } from "vitest";
import { checkSettings } from "../../../../src/backends/logs/kafka/settings.ts";

const SAFE = {
  partitions: "1",
  replicas: "3",
  "cleanup.policy": "delete",
  "retention.ms": "-1",
  "retention.bytes": "-1",
  "unclean.leader.election.enable": "false",
  "flush.messages": "1",
  "min.insync.replicas": "2",
  "max.message.bytes": "1048588",
};

function check(changes: Partial<typeof SAFE>, accepted: readonly string[]): void {
  checkSettings("billing", new Map(Object.entries({ ...SAFE, ...changes })), accepted);
}

test("an added partition is refused until it is accepted by name", () => {
  expect(() => check({}, [])).not.toThrow();
  expect(() => check({ partitions: "2" }, ["replicas"])).toThrow(
    /partitions is 2.*partition 0.*acceptSettings/,
  );
  expect(() => check({ partitions: "2" }, ["partitions"])).not.toThrow();
});

test("compaction cannot be accepted", () => {
  expect(() => check({ "cleanup.policy": "compact" }, ["cleanup.policy"])).toThrow(
    "TSO_INVALID_OPTION",
  );
});
