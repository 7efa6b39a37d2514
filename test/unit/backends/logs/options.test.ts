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
  ["monitoring", "http://nats-1:8222"],
  ["monitoring", ["nats-1:8222"]],
  ["monitoring", [undefined]],
  ["stream", undefined],
  ["subject", "billing.>"],
  ["snapshots", "/var/snapshots"],
  ["deletesEntries", "false"],
  ["timeoutMs", 5],
])("the JetStream log refuses a wrong %s (%#)", ([option, value]) => {
  const options = { connection: { servers: "nats-1:4222" }, stream: "billing", [option]: value };
  expect(() => resolveJetStream(options)).toThrow(`TSO_INVALID_OPTION: ${option}`);
});

test.for(["nats://root:SECRET@a:1", "http://root:SECRET/x@a:1", "http://root:1/SECRET@a:1"])(
  "the monitoring URL %s is refused without its password",
  (url) => {
    const options = { connection: { servers: "a:1" }, stream: "billing", monitoring: [url] };
    expect(() => resolveJetStream(options)).toThrow(/^(?!.*SECRET).*monitoring\[0\]/);
  },
);
