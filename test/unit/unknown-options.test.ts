/** Every entry point names an option that it ignores, once. */
import { Registry } from "prom-client";
import { afterEach, expect, test, vi } from "vitest";
import { OracleClient } from "../../src/client/oracle-client.ts";
import * as t from "../../src/index.ts";
import { OracleServer } from "../../src/server/index.ts";
import { registerMetrics } from "../../src/server/monitoring/index.ts";
import { FaultyDisk } from "../../src/testing/faulty-disk.ts";
import { ScriptedWorld } from "../support/client/client-world.ts";

afterEach(() => void vi.restoreAllMocks());

async function withClient(call: (client: OracleClient) => Promise<unknown>) {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0, sessions: true });
  world.lead("a:1");
  await Promise.all([call(OracleClient.inWorld(["a:1"], {}, world)), world.run(100)]);
}

async function withServer(options: object, use?: (server: OracleServer) => unknown) {
  const server = await OracleServer.start({ driver: t.memoryDriver(), ...options });
  await use?.(server);
  await server.close();
}

const place = () => ({ directory: "/data", disk: new FaultyDisk() });
const CALLS: Record<string, (typo: object) => unknown> = {
  "OracleClient.connect": (typo) => OracleClient.connect("a:1", typo).close(),
  tls: (typo) => OracleClient.connect("a:1", { tls: typo }).close(),
  getTs: (typo) => withClient((client) => client.getTs(typo)),
  getSeq: (typo) => withClient((client) => client.getSeq("k", 1, typo)),
  "a request of getSeqBatch": (typo) =>
    withClient((client) => client.getSeqBatch([{ key: "k", count: 1, ...typo }])),
  acquireLease: (typo) => withClient((client) => client.acquireLease("h", { ttlMs: 9, ...typo })),
  withLease: (typo) => withClient((client) => client.withLease("h", typo, () => undefined)),
  "OracleServer.start": (typo) => withServer(typo),
  claims: (typo) => withServer({ claims: typo }),
  limits: (typo) => withServer({ limits: typo }),
  registerMetrics: (typo) =>
    withServer({}, (server) => registerMetrics({ server, registry: new Registry(), ...typo })()),
  memoryDriver: (typo) => t.memoryDriver({ leads: true, ...typo }).close(),
  fileDriver: async (typo) => (await t.fileDriver({ ...place(), create: true, ...typo })).close(),
  openWal: async (typo) => (await t.openWal({ ...place(), node: 1, ...typo })).close(),
  takeBlocks: (typo) => t.takeBlocks({ key: "k", count: 1, claim: "c", ...typo }),
};

async function warningsOf(call: () => unknown) {
  const emit = vi.spyOn(process, "emitWarning").mockImplementation(() => undefined);
  await call();
  await call();
  return emit.mock.calls;
}

test.each(Object.entries(CALLS))("%s warns once of an unknown option", async (owner, call) => {
  expect(await warningsOf(() => call({}))).toEqual([]);
  expect(await warningsOf(() => call({ timeoutMs: 5 }))).toEqual([
    [
      expect.stringContaining(`${owner} ignores the unknown option "timeoutMs"`),
      { type: "TsoracleWarning", code: "TSO_UNKNOWN_OPTION" },
    ],
  ]);
});

test.each([
  ["getSeq", () => withClient((client) => client.getSeq("k", 1, { claim: undefined }))],
  ["takeBlocks", () => t.takeBlocks({ key: "k", count: 1, claim: undefined })],
])("%s warns of claim: undefined", async (_, call) => {
  expect(await warningsOf(call)).toMatchObject([
    [expect.any(String), { code: "TSO_UNDEFINED_CLAIM" }],
  ]);
});
