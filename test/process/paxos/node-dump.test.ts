/**
 * What a node leaves that stops on a broken invariant, and what `npm run sim -- --replay` makes of
 * it.
 */
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { Runtime } from "../../../src/paxos/node/runtime.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";
import { Processes } from "../../support/processes/server-process.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const processes = new Processes();
let dump: string;

/** A node that is told of a write that it did not request. */
beforeAll(async () => {
  const dumpDirectory = processes.directory();
  const put = vi.spyOn(Runtime.prototype, "put");
  const world = new NodeWorld(1);
  const { node } = await world.start(1, { init: true, dumpDirectory });
  await world.apply("before");
  const runtime: unknown = put.mock.contexts[0];
  put.mockRestore();
  // no type lets it through
  Reflect.apply(Runtime.prototype.put, runtime, [{ type: "persisted", seq: 999_999 }]);
  await expect(node.done).rejects.toThrow("a completed write is one that is in flight");
  expect(node.status().lastFault).toContain("a completed write is one that is in flight");
  const [name] = readdirSync(dumpDirectory);
  dump = join(dumpDirectory, name ?? "");
  expect(world.lines).toContainEqual({
    node: 1,
    level: "error",
    event: "run-saved",
    file: dump,
    text: "saved the inputs that led to the fault: keep the file for a bug report, and note that it contains your data",
  });
});
afterAll(() => processes.end());

function replay(file: string) {
  return spawnSync(
    process.execPath,
    ["--import", "tsx", "scripts/campaigns/sim.ts", "--replay", file],
    {
      cwd: root,
      encoding: "utf8",
    },
  );
}

test("its dump is closed to other users", () => {
  expect(statSync(dump).mode & 0o007).toBe(0);
});

test("its dump replays to the same final state", () => {
  const { status, stdout, stderr } = replay(dump);
  expect(status).toBe(1);
  expect(stdout).toMatch(/node: 1,\n.*boot: 1,\n.*role: 'leader'/);
  expect(stderr).toContain("a completed write is one that is in flight");
  expect(stderr).toMatch(/^step \d+ stopped the node, as it did before$/m);
});

test.each([
  ["cut off", (bytes: Buffer) => bytes.subarray(0, bytes.length / 2)],
  [
    "changed",
    (bytes: Buffer) => Buffer.from(bytes.map((byte, index) => (index === 200 ? byte ^ 1 : byte))),
  ],
])("one that is %s is refused, in one line", (_, damage) => {
  const file = join(processes.directory(), "damaged.bin");
  writeFileSync(file, damage(readFileSync(dump)));
  const { status, stdout, stderr } = replay(file);
  expect({ status, stdout }).toEqual({ status: 2, stdout: "" });
  expect(stderr.trimEnd().split("\n")).toEqual([expect.stringMatching(new RegExp(`^${file}: `))]);
});
