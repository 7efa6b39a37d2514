import pg from "pg";
import { expect, test } from "vitest";
import { resolveOptions as resolveJetStream } from "../../../../src/backends/logs/jetstream/options.ts";
import { resolveOptions as resolvePostgres } from "../../../../src/backends/logs/postgres/options.ts";

type Mistake = [option: string, value: unknown];

test.for<Mistake>([
  ["connection", undefined],
  ["connection", ""],
  ["connection", new pg.Pool()],
  ["table", "it's"],
  ["snapshots", "a.b.c"],
  ["neverFailsOver", "false"],
  ["deletesEntries", "false"],
  ["timeoutMs", 5],
])("the PostgreSQL log refuses a wrong %s (%#)", ([option, value]) => {
  expect(() => resolvePostgres({ connection: {}, [option]: value })).toThrow(
    `TSO_INVALID_OPTION: ${option}`,
  );
});

test.for<Mistake>([
  ["connection", "nats-1:4222"],
  ["connection", { servers: [] }],
  ["stream", undefined],
  ["subject", "billing.>"],
  ["snapshots", "/var/snapshots"],
  ["deletesEntries", "false"],
  ["timeoutMs", 5],
])("the JetStream log refuses a wrong %s (%#)", ([option, value]) => {
  const options = { connection: { servers: "nats-1:4222" }, stream: "billing", [option]: value };
  expect(() => resolveJetStream(options)).toThrow(`TSO_INVALID_OPTION: ${option}`);
});
