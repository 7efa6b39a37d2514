/** Settings that protect nothing are refused beyond loopback, before any connection is made. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { createPeerPort } from "../../../../src/assembly/peer-port.ts";
import { LogDatabase } from "../../../../src/backends/logs/postgres/database.ts";
import { resolveOptions } from "../../../../src/backends/logs/postgres/options.ts";
import { Connections } from "../../../../src/backends/stores/postgres/connections.ts";
import { bundle, issue, pair } from "../../../support/wire/certificates.ts";

beforeEach(() => void vi.stubEnv("PGSSLMODE", undefined));
afterEach(() => void vi.unstubAllEnvs());

const codeOf = (run: () => unknown) =>
  Promise.try(run).then(
    () => "accepted",
    ({ code }) => code,
  );
const REFUSED = "TSO_INVALID_OPTION";

test.each([
  ["postgres://u@db.invalid/x", REFUSED],
  ["postgres://u@192.0.2.1/x?application_name=a", REFUSED],
  ["postgres://u@db.invalid/x?sslmode=verify-full", "accepted"],
  ["postgres://u@db.invalid/x?sslmode=disable", "accepted"],
  ["postgres://u@localhost/x", "accepted"],
  ["postgres://u@[::1]/x", "accepted"],
  ["postgres://u@%2Frun%2Fpostgresql/x", "accepted"],
])("%s is %s by the store and by the log", async (url, expected) => {
  const openLog = async () => (await LogDatabase.open(resolveOptions({ connection: url }))).close();
  expect([await codeOf(() => new Connections({ url })), await codeOf(openLog)]).toEqual([
    expected,
    expected,
  ]);
});

test("the log's sslmode=require verifies the server with every release of pg", () => {
  const { connection } = resolveOptions({ connection: "postgres://db.invalid/x?sslmode=require" });
  expect(Object(connection).connectionString).toMatch(/sslmode=verify-full$/);
});

const peers = issue("peers", { isCa: true });
const clients = issue("clients", { isCa: true });

test.each([
  ["the peer CA", [peers], "node.invalid:1", REFUSED],
  ["a CA below it", [issue("below", { isCa: true, by: peers })], "node.invalid:1", REFUSED],
  ["the peer CA, on loopback", [peers], "127.0.0.1:1", "accepted"],
  ["a separate CA", [clients], "node.invalid:1", "accepted"],
  ["both CAs", [clients, peers], "node.invalid:1", "accepted"],
])("a client port that trusts %s", async (_, trusted, address, expected) => {
  const tls = { ...pair(issue("node", { by: peers })), ca: bundle(peers) };
  const options = {
    source: "library",
    listen: undefined,
    hasTls: true,
    readTls: async () => ({ tls }),
    readClientCa: async () => bundle(...trusted),
  } as const;
  expect(await codeOf(() => createPeerPort(options, address))).toBe(expected);
  const waived = { ...options, allowInsecurePeer: true };
  expect(await codeOf(() => createPeerPort(waived, address))).toBe("accepted");
});
