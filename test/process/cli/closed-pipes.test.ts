/** A reader that has gone changes neither the output on the other stream nor the exit code. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { afterAll, expect, test } from "vitest";
import { COMMAND, commandEnvironment, Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

test.each([
  ["stdout", "seq init --help", 0],
  ["stdout", "--version", 0],
  ["stdout", "init --state-dir data", 0],
  ["stderr", "ts --unknown", 2],
  ["stderr", "doctor", 2],
] as const)("with %s closed, `%s` exits with %d", async (closed, command, code) => {
  const child = spawn(process.execPath, [COMMAND, ...command.split(" ")], {
    cwd: processes.directory(),
    env: commandEnvironment(),
  });
  child[closed].destroy();
  const other = closed === "stdout" ? child.stderr : child.stdout;
  expect(await Promise.all([text(other), once(child, "exit")])).toEqual(["", [code, null]]);
});
