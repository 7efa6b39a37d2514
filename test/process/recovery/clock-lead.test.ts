/** Follows the advice of `backup`, `import` and `recover` about a stored clock that is ahead. */
import { existsSync, rmSync } from "node:fs";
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

/** Runs a command, and returns its warning about the clock. */
async function run(args: readonly string[], code = 0): Promise<string | undefined> {
  const ended = await runInProcess(args);
  expect(ended.code, ended.stderr).toBe(code);
  return /^warning: the stored clock.*/m.exec(ended.stdout)?.[0];
}

function readFlag(warning: string | undefined): readonly string[] {
  expect(warning).toMatch(/--above \d+/);
  return warning?.match(/--above \d+/)?.[0].split(" ") ?? [];
}

test.each(["server", "application"] as const)("the backup of the %s", async (kind) => {
  const root = processes.directory();
  const file = join(root, "backup");
  offsetMs = LEAD_MS;
  await serve(kind, join(root, "old"), async (address) => {
    expect(await run(["backup", `${file}.first`, "--endpoints", address])).toBeUndefined();
    offsetMs = 0;
    await run(["lease", "acquire", "worker", "--ttl", "60s", "--endpoints", address]);
    expect(await run(["backup", file, "--endpoints", address])).toContain("--above");
  });
  offsetMs = 6 * HOUR_MS;
  const reachedMs = Date.now() + LEAD_MS + LEASE_MS;

  const directory = join(root, "new");
  const restore = ["import", file, "--data-dir", directory, "--skip", "10"];
  const warning = await run(restore);
  if (warning?.includes("delete the new directory")) rmSync(directory, { recursive: true });
  expect(await run([...restore, ...readFlag(warning)])).toBeUndefined();
  expect(await serve(kind, directory)).toBeGreaterThan(reachedMs);
});

test.each(["preview", "report"])("the %s of recover", async (source) => {
  const directory = join(processes.directory(), "node");
  const preview = ["recover", "--data-dir", directory];
  const recover = [...preview, "--skip", "10"];
  offsetMs = LEAD_MS;
  await serve("cluster", directory);
  expect(await run(preview, 2)).toBeUndefined();
  offsetMs = 0;
  const reachedMs = Date.now() + LEAD_MS + LEASE_MS;

  const warning = await (source === "preview" ? run(preview, 2) : run(recover));
  expect(await run([...recover, ...readFlag(warning)])).toBeUndefined();
  expect(await serve("cluster", directory)).toBeGreaterThan(reachedMs);
});
