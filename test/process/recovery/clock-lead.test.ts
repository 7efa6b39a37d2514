/** `import` and `recover` allow for a stored clock that is ahead. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { startNode } from "../../../src/app/index.ts";
import { OracleClient } from "../../../src/client/index.ts";
import { silentLogger as logger } from "../../../src/lib/base/logger.ts";
import { HOUR_MS } from "../../../src/lib/platform/format.ts";
import { fileDriver } from "../../../src/oracle/drivers/file.ts";
import { physicalMsOf } from "../../../src/oracle/rules/timestamp.ts";
import { OracleServer } from "../../../src/server/server.ts";
import { runInProcess } from "../../support/in-process.ts";
import { machines } from "../../support/ledger-machines.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";

const LEAD_MS = 2 * HOUR_MS;
const LEASE_MS = 300_000;

const processes = new Processes();
let offsetMs = 0;
let peers = "";

beforeEach(async () => {
  peers = (await reservePorts(2)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
  const { now } = Date;
  vi.spyOn(Date, "now").mockImplementation(() => now() + offsetMs);
});

afterEach(() => {
  vi.restoreAllMocks();
  return processes.end();
});

const SERVERS = {
  async server(directory: string, listen: string) {
    const driver = await fileDriver({ directory, create: !existsSync(directory) });
    const server = await OracleServer.start({ driver, logger, listen });
    return { close: () => server.close().then(() => driver.close()) };
  },
  application: (directory: string, listen: string) =>
    startNode({ directory, machines, logger, init: !existsSync(directory), oracle: { listen } }),
  /** Node 1 uses the directory. It starts alone once that has been recovered. */
  async cluster(directory: string, listen: string, second: string) {
    const init = !existsSync(directory);
    const start = (id: number, path: string, address: string) =>
      startNode({
        id,
        peers,
        init,
        machines,
        logger,
        directory: path,
        oracle: { listen: address },
      });
    const nodes = await Promise.all([
      start(1, directory, listen),
      ...(init ? [start(2, `${directory}.lost`, second)] : []),
    ]);
    return { close: () => Promise.all(nodes.map((node) => node.close())) };
  },
};

type Kind = keyof typeof SERVERS;

/** Serves until `work` is done, and returns the physical time of the first timestamp. */
async function serve(kind: Kind, directory: string, work?: (address: string) => Promise<void>) {
  const [address = "", second = ""] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`);
  const server = await SERVERS[kind](directory, address, second);
  try {
    await using client = OracleClient.connect([address, second], { deadlineMs: 60_000 });
    const first = physicalMsOf(await client.getTs());
    await work?.(address);
    return first;
  } finally {
    await server.close();
  }
}

async function run(...args: readonly string[]): Promise<void> {
  const { code, stderr } = await runInProcess(args);
  expect(code, stderr).toBe(0);
}

test.each([
  ["backup", "server"],
  ["backup", "application"],
  ["export", "server"],
] as const)("the %s of the %s", async (command, kind) => {
  const root = processes.directory();
  const file = join(root, "file");
  offsetMs = LEAD_MS;
  await serve(kind, join(root, "old"), async (address) => {
    offsetMs = 0;
    await run("lease", "acquire", "worker", "--ttl", "60s", "--endpoints", address);
    if (command === "backup") await run("backup", file, "--endpoints", address);
  });
  const stoppedMs = Date.now();
  if (command === "export") await run("export", file, "--data-dir", join(root, "old"));
  offsetMs = 6 * HOUR_MS;

  const directory = join(root, "new");
  await run("import", file, "--data-dir", directory, "--skip", "10");
  expect(await serve(kind, directory)).toBeGreaterThan(stoppedMs + offsetMs + LEAD_MS + LEASE_MS);
});

test("the disk of a cluster's node", async () => {
  const directory = join(processes.directory(), "node");
  offsetMs = LEAD_MS;
  await serve("cluster", directory);
  offsetMs = 0;
  const reachedMs = Date.now() + LEAD_MS + LEASE_MS;

  await run("recover", "--data-dir", directory, "--skip", "10");
  expect(await serve("cluster", directory)).toBeGreaterThan(reachedMs);
});
