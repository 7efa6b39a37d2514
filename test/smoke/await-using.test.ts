/** `await using` closes each public object. The log backends have their own tests. */
import { openRocksdb } from "tsoracle/storage/rocksdb";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { createMemoryLog } from "../../examples/bring-your-own-log/memory-log.ts";
import { embedMachines } from "../../src/app/index.ts";
import { etcdStore } from "../../src/backends/stores/etcd/index.ts";
import { postgresStore } from "../../src/backends/stores/postgres/index.ts";
import * as tsoracle from "../../src/index.ts";
import { silentLogger } from "../../src/lib/base/logger.ts";
import { serveMonitoring } from "../../src/server/monitoring/index.ts";
import { ledger } from "../support/host-log/defined-ledger.ts";
import { Processes } from "../support/processes/server-process.ts";

const processes = new Processes();
afterEach(() => processes.end());

const createPlace = () => ({ directory: processes.directory(), node: 1 });
const advertise = "127.0.0.1:1";

async function openLog(machine: tsoracle.StateMachine = new tsoracle.OracleMachine()) {
  const backend = createMemoryLog();
  const log = await tsoracle.openHostLog({ backend, machine, node: 1, init: true });
  onTestFinished(() => log.close());
  return log;
}

const OPENERS: Record<string, () => Promise<AsyncDisposable & { close(): unknown }>> = {
  fileDriver: () => tsoracle.fileDriver({ directory: processes.directory(), create: true }),
  memoryDriver: async () => tsoracle.memoryDriver(),
  openWal: () => tsoracle.openWal(createPlace()),
  openRocksdb: () => openRocksdb(createPlace()),
  openMemory: () => tsoracle.openMemory({ node: 1, volume: new tsoracle.MemoryVolume() }),
  etcdStore: async () => etcdStore({ endpoints: [advertise], advertise }),
  postgresStore: async () => postgresStore({ url: `postgres://a@${advertise}/a`, advertise }),
  async serveMonitoring() {
    const server = await tsoracle.OracleServer.start({ driver: tsoracle.memoryDriver() });
    onTestFinished(() => server.close());
    return serveMonitoring({ server, listen: "127.0.0.1:0" });
  },
  logDriver: async () =>
    tsoracle.logDriver({ log: await openLog(), machine: new tsoracle.OracleMachine() }),
};

test.each(Object.entries(OPENERS))("it closes the result of %s", async (_, open) => {
  const opened = await open();
  const close = vi.spyOn(opened, "close");
  {
    await using _opened = opened;
    expect(close).not.toHaveBeenCalled();
  }
  expect(close).toHaveResolvedTimes(1);
});

test("it closes a consumer and an embedded application", async () => {
  const { machine, start } = embedMachines({ ledger });
  const app = await start(await openLog(machine), { logger: silentLogger });
  {
    await using _app = app;
    // A node refuses a second consumer with the name of an open one.
    for (const order of ["a", "b"]) {
      await using _consumer = app.consume("ledger", "mail", () => undefined, { from: "start" });
      await app.machines.ledger.issue(order);
    }
  }
  await expect(app.machines.ledger.issue("c")).rejects.toMatchObject({ code: "TSO_CLOSED" });
});
