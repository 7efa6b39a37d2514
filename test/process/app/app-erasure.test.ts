/** `eraseWithinDays` on real files, whose log segments are too large to fill while idle. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { startNode } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { isErrno } from "../../../src/lib/disk/disk.ts";
import { DAY_MS } from "../../../src/lib/platform/format.ts";
import { bank } from "../../support/bank.ts";
import { permitCluster } from "../../support/first-start.ts";
import { reservePort } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";

const SECRET = "12 Secret Street";
const IDS = [1, 2, 3];
const eraseWithinDays = 0.001;
/** Idle nodes cannot fill a new segment of this size during the test. */
const LARGE_SEGMENT_BYTES = 4 * 1024 * 1024;

function search(root: string, text: string): string[] {
  return readdirSync(root, { recursive: true, encoding: "utf8" }).filter((name) => {
    try {
      return readFileSync(join(root, name)).includes(text);
    } catch (error) {
      // The entry is a directory, the socket of a lock, or has just been deleted.
      if (["EISDIR", "ENXIO", "ENOENT"].some((code) => isErrno(error, code))) return false;
      throw error;
    }
  });
}

/** Returns the size of the segment to which a node appends. */
function measureNewestSegment(directory: string): number {
  const log = join(directory, "log");
  const segments = readdirSync(log).filter((name) => name.endsWith(".seg"));
  return statSync(join(log, segments.sort().at(-1) ?? expect.fail())).size;
}

test("no file of three idle nodes or their archives keeps an erased value", {
  timeout: 300_000,
}, async () => {
  const processes = new Processes();
  onTestFinished(() => processes.end());
  const root = processes.directory();
  const peers = await Promise.all(
    IDS.map(async (id) => ({ id, address: `127.0.0.1:${await reservePort()}` })),
  );
  permitCluster(join(root, "data-1"));
  const nodes = await Promise.all(
    IDS.map((id) =>
      startNode({
        id,
        peers,
        eraseWithinDays,
        directory: join(root, `data-${id}`),
        archive: { directory: join(root, `archive-${id}`) },
        machines: { bank },
        deadlineMs: 60_000,
        logger: silentLogger,
      }),
    ),
  );
  for (const node of nodes) onTestFinished(() => node.close());
  for (const node of nodes) await node.waitFor(() => node.status().archive?.ranges[0]);
  const { note } = nodes[0]?.machines.bank ?? expect.fail();
  // The first segments are short. Upkeep alone would fill one, and so erase the value by accident.
  const isShort = (id: number) =>
    measureNewestSegment(join(root, `data-${id}`)) < LARGE_SEGMENT_BYTES;
  while (IDS.some(isShort)) await note([1, "x".repeat(200_000)]);
  await note([0, SECRET]);
  await note([0, "34 Public Road"]);
  // A search blocks the event loop that the nodes share, so polling would starve their archives.
  const writtenMs = Date.now();
  for (const node of nodes) {
    await node.waitFor(() => Date.now() - Number(node.status().archive?.lagMs) > writtenMs);
  }
  const listFolders = (text: string) =>
    new Set(search(root, text).map((name) => name.split("/")[0]));
  await expect.poll(() => listFolders(SECRET).size).toBe(6);

  // The simulation checks the exact time. This machine may be busy.
  const wait = { timeout: 2 * eraseWithinDays * DAY_MS, interval: 5_000 };
  await expect.poll(() => search(root, SECRET), wait).toEqual([]);
  expect(listFolders("34 Public Road").size).toBe(6);
});
