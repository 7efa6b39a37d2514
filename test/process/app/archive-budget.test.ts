/** An archive whose volume hangs takes neither the heap, the thread pool nor the exit of a process. */
import { execFileSync, spawnSync } from "node:child_process";
import { afterEach, expect, test } from "vitest";
import { Processes } from "../../support/processes/server-process.ts";

const PACKAGE = new URL("../../../dist/app/index.js", import.meta.url).href;

/** Opening a FIFO blocks a thread of the pool, as an operation on a hung mount does. */
const PROGRAM = `
import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { defineMachine, startNode, table } from "${PACKAGE}";

let isHung = false;
let blocked = 0;
const { open } = fs;
for (const name of ["open", "readdir", "readFile", "unlink", "rename", "mkdir"]) {
  const original = fs[name];
  fs[name] = async (path, ...rest) => {
    if (isHung && String(path).includes("hung-volume")) {
      blocked += 1;
      await open("fifo");
    }
    return original(path, ...rest);
  };
}
syncBuiltinESMExports();

const docs = defineMachine({
  state: { rows: table() },
  commands: {
    load({ rows }, from) {
      for (let key = from; key < from + 200; key++) rows.set(key, "x".repeat(2000));
    },
  },
});
const node = await startNode({
  directory: "data",
  init: true,
  machines: { a: docs, b: docs, c: docs, d: docs },
  archive: { directory: "hung-volume" },
  deadlineMs: 60_000,
});
await node.waitFor(() => node.status().archive.ranges[0]);
isHung = true;
let code;
for (let from = 0; code === undefined; from += 200) {
  code = await node.machines.a.load(from).catch((error) => error.code);
}
await node.close();
console.log(code, blocked);
process.exit();
`;

const processes = new Processes();
afterEach(() => processes.end());

test("a bulk load ends in a refusal, one thread is blocked, and the process can end", () => {
  const cwd = processes.directory();
  execFileSync("mkfifo", ["fifo"], { cwd });
  const args = ["--max-old-space-size=128", "--input-type=module", "--eval", PROGRAM];
  const options = { cwd, encoding: "utf8", timeout: 110_000, killSignal: "SIGKILL" } as const;
  const { stdout, stderr, error } = spawnSync(process.execPath, args, options);
  expect(stdout, stderr).toBe("TSO_LIMIT_REACHED 1\n");
  expect(error).toBeUndefined();
  expect(stderr).toContain("instead of exit code 0");
});
