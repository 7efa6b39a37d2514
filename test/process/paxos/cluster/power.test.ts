/**
 * The power of a whole cluster is cut: three real nodes are gone at one instant, with all bytes and
 * names that they had not synced, and are started again. What clients were told before holds after
 * it. The full size:
 *
 *     CUTS=10 npx vitest run test/process/paxos/cluster/power.test.ts
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { nodeDisk } from "../../../../src/lib/disk/node-disk.ts";
import { loseUnsynced, withSyncedCopy } from "../../../support/disk/synced-copy.ts";
import { CALLERS_IN_ALL, ClusterRun } from "../../../support/processes/cluster-run.ts";

const CUTS = Number(process.env["CUTS"] ?? 1);
const SEED = Number(process.env["SEED"] ?? Date.now() % 1_000_000);

const closings: (() => unknown)[] = [];
afterAll(async () => {
  for (const close of closings.toReversed()) await close();
});

test("a simulated power cut loses unflushed bytes, and reverts unsynced directory entries", async () => {
  const root = mkdtempSync(join(tmpdir(), "tsoracle-power-"));
  closings.push(() => rmSync(root, { recursive: true }));
  const directory = join(root, "data");
  const disk = withSyncedCopy(nodeDisk, directory);
  const at = (name: string): string => join(directory, name);
  await disk.makeDirectory(directory);
  const write = async (name: string, text: string, sync: boolean): Promise<void> => {
    const file = await disk.create(at(name));
    await file.write(Buffer.from(text), 0);
    if (sync) await file.datasync();
    await file.close();
  };
  await write("kept", "old", true);
  await write("unflushed", "lost", false);
  await write("removed too late", "here", true);
  await write("first name", "moved", true);
  await disk.link(at("first name"), at("second name"));
  await disk.remove(at("first name"));
  await disk.syncDirectory(directory);
  const kept = await disk.open(at("kept"));
  await kept.write(Buffer.from("new"), 0);
  await kept.close();
  await write("nameless", "flushed", true);
  await disk.remove(at("removed too late"));
  expect(readdirSync(directory).sort()).toEqual(["kept", "nameless", "second name", "unflushed"]);

  loseUnsynced(directory);
  const left = readdirSync(directory).map((name) => [name, readFileSync(at(name), "utf8")]);
  expect(Object.fromEntries(left)).toEqual({
    kept: "old",
    "removed too late": "here",
    "second name": "moved",
    unflushed: "",
  });
});

test(`the responses to ${CALLERS_IN_ALL} callers remain valid after the whole cluster loses power`, {
  timeout: 120_000 + CUTS * 60_000,
}, async ({ onTestFailed }) => {
  const run = await ClusterRun.start(SEED, { losesPower: true });
  closings.push(() => run.end());
  onTestFailed(() => run.save());
  for (let cut = 0; cut < CUTS; cut++) {
    let restarted: Promise<void> | undefined;
    await run.strike(() => {
      restarted = run.cluster.cutPower();
    });
    await restarted;
    await run.progress();
    await run.settle();
  }
  const violations = await run.findViolations();
  process.stdout.write(`power cuts ${CUTS}; ${run.figures()}\n`);
  expect({ violations: violations.length, first: violations.slice(0, 3) }).toEqual({
    violations: 0,
    first: [],
  });
});
