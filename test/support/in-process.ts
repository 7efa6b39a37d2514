/**
 * Runs the `tsoracle` command in the process of the test, for tables of cases: starting a process
 * takes far longer than refusing an argument. Use `Processes` for commands that serve, for signals
 * and for the log, which is written to file descriptor 2 directly.
 */
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { expect, vi } from "vitest";
import { printNote } from "../../src/cli/io/standard-streams.ts";
import { runCommand } from "../../src/cli/main.ts";
import { commandEnvironment, type Ended, type StartOptions } from "./processes/server-process.ts";

type Options = Pick<StartOptions, "env" | "cwd">;

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

let previous: Promise<unknown> = Promise.resolve();

/**
 * Commands run one after the other, because each replaces the streams and the environment of this
 * process. Do not pass `env` or `cwd` while concurrent tests start processes.
 */
export function runInProcess(args: readonly string[], options: Options = {}): Promise<Ended> {
  const ended = previous.then(() => run(args, options));
  previous = ended.catch(() => undefined);
  return ended;
}

async function run(args: readonly string[], { env, cwd }: Options): Promise<Ended> {
  const stdout = new PassThrough();
  const stderr = new PassThrough();
  const output = Promise.all([text(stdout), text(stderr)]);
  const before = { env: process.env, cwd: process.cwd() };
  const listeners = SIGNALS.flatMap((signal) => process.listeners(signal));
  const spies = [
    vi.spyOn(process, "stdout", "get").mockReturnValue(stdout as never),
    vi.spyOn(process, "stderr", "get").mockReturnValue(stderr as never),
  ];
  let code: number;
  try {
    process.env = { ...commandEnvironment(), ...env };
    process.chdir(cwd ?? before.cwd);
    code = await runCommand(args, printNote);
  } finally {
    process.env = before.env;
    process.chdir(before.cwd);
    for (const spy of spies) spy.mockRestore();
    for (const signal of SIGNALS) {
      for (const listener of process.listeners(signal)) {
        if (!listeners.includes(listener)) process.off(signal, listener);
      }
    }
    stdout.end();
    stderr.end();
  }
  const [out, err] = await output;
  return { code, signal: undefined, stdout: out, stderr: err };
}

/**
 * Expects exit code 2, nothing on stdout, and an error that contains each of `named` in this
 * order: flags, values and limits, whatever the sentence around them. Returns the error.
 */
export function expectUsageError(
  { code, stdout, stderr }: Ended,
  named: readonly string[],
): string {
  expect({ code, stdout }, stderr).toEqual({ code: 2, stdout: "" });
  expect(stderr).toMatch(/^error: .*\n/);
  let rest = stderr;
  for (const each of named) {
    expect(rest, stderr).toContain(each);
    rest = rest.slice(rest.indexOf(each) + each.length);
  }
  return stderr.slice("error: ".length).trimEnd();
}
