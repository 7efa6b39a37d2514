/** Runs a command, and measures its CPU time. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";

export interface TimedRun {
  /** The exit code, or the signal. */
  readonly end: number | string;
  /** The standard output and the standard error, interleaved. */
  readonly output: string;
  readonly wallSeconds: number;
  /** Includes every descendant that its parent has waited for, but not a daemon. */
  readonly cpuSeconds: number;
}

/** Node does not report the CPU time of a child, but the shell's `times` does. */
const SCRIPT = '"$@" 2>&1; code=$?; times >&2; exit $code';

export async function runTimed(
  command: readonly string[],
  cwd: string,
  env: NodeJS.ProcessEnv,
): Promise<TimedRun> {
  const started = performance.now();
  const shell = spawn("sh", ["-c", SCRIPT, "sh", ...command], {
    cwd,
    env,
    stdio: ["ignore", "pipe", "pipe"],
  });
  const [output, times, [code, signal]] = await Promise.all([
    text(shell.stdout),
    text(shell.stderr),
    once(shell, "close"),
  ]);
  let cpuSeconds = 0;
  for (const [, minutes, seconds] of times.matchAll(/(\d+)m([\d.]+)s/g)) {
    cpuSeconds += 60 * Number(minutes) + Number(seconds);
  }
  const wallSeconds = (performance.now() - started) / 1_000;
  return { end: code ?? signal, output, wallSeconds, cpuSeconds };
}
