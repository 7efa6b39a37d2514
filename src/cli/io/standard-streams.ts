/**
 * stdout and stderr of a server and of `tsoracle cluster`: a reader that stops reading must not
 * stop them. `process.stdout` and `process.stderr` wait for a terminal, keep everything for a pipe
 * in memory, and keep the process from ending while a pipe is full.
 */
import { execFileSync, spawn } from "node:child_process";
import { closeSync, constants, fstatSync, mkdtempSync, openSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isatty } from "node:tty";
import { LineWriter, type Output } from "./line-writer.ts";

const STDOUT = 1;
const STDERR = 2;
const { O_RDONLY, O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants;

let stdout: LineWriter | undefined;
let stderr: LineWriter | undefined;

/** Writes a line to stdout. `line` does not end with a line feed. */
export function say(line: string): void {
  stdout ??= lineWriter(STDOUT);
  stdout.write(`${line}\n`);
}

/** The writer of the log. */
export function logWriter(): LineWriter {
  stderr ??= lineWriter(STDERR, gapLine);
  return stderr;
}

/** How many lines of the log were dropped because its reader was too slow, or gone. */
export function droppedLogLines(): number {
  return stderr?.dropped ?? 0;
}

/** Writes a line to stderr: after all lines of the log, if this process has one. */
export function complain(line: string): void {
  if (stderr === undefined) process.stderr.write(`${line}\n`);
  else stderr.write(`${line}\n`);
}

function gapLine(lines: number): string {
  const msg = "the reader of this log was too slow: lines before this one were dropped";
  const time = new Date().toISOString();
  return `${JSON.stringify({ level: "warn", time, event: "log-lines-dropped", lines, msg })}\n`;
}

function lineWriter(fd: number, gap?: (lines: number) => string): LineWriter {
  const writer = new LineWriter(outputTo(fd), gap);
  const sleeper = new Int32Array(new SharedArrayBuffer(4));
  process.once("exit", () =>
    writer.end(
      () => performance.now(),
      (ms) => void Atomics.wait(sleeper, 0, 0, ms),
    ),
  );
  return writer;
}

function outputTo(fd: number): Output {
  const own = nonBlocking(fd);
  return (bytes) => writeSync(own, bytes);
}

/**
 * A descriptor for the same pipe or terminal whose writes do not wait. Whether they wait is a
 * property that all processes share which inherited `fd`, so this opens it anew where the system
 * can: a shell that writes to the same pipe would fail if it no longer waited. A regular file is
 * used as it is, since it has no reader.
 */
function nonBlocking(fd: number): number {
  const isPipe = fstatSync(fd).isFIFO();
  const isTerminal = isatty(fd);
  if (isPipe || isTerminal) {
    try {
      return openSync(`/proc/self/fd/${fd}`, O_WRONLY | O_NONBLOCK | O_NOCTTY);
    } catch {
      // no Linux, or another user's: `su` leaves the terminal to the user who has called it
    }
  }
  if (isTerminal) {
    try {
      return pipeTo(fd);
    } catch {
      // no `mkfifo`, or no directory for it
    }
  }
  // Node makes a pipe or socket non-blocking as soon as its stream is asked for.
  if (isPipe || fstatSync(fd).isSocket()) void (fd === STDOUT ? process.stdout : process.stderr);
  return fd;
}

/**
 * A pipe to a process that writes to `terminal`, and waits for it in place of this one. It is in a
 * session of its own: after Ctrl-C, the last lines are still to come.
 */
function pipeTo(terminal: number): number {
  const folder = mkdtempSync(join(tmpdir(), "tsoracle-"));
  try {
    const path = join(folder, "log");
    execFileSync("mkfifo", [path], { stdio: "ignore" });
    // a pipe without a reader cannot be opened for writing, and `cat` needs one that waits
    const first = openSync(path, O_RDONLY | O_NONBLOCK);
    const writer = openSync(path, O_WRONLY | O_NONBLOCK);
    const reader = openSync(path, O_RDONLY);
    closeSync(first);
    const cat = spawn("cat", { stdio: [reader, terminal, "ignore"], detached: true });
    cat.on("error", () => undefined).unref();
    closeSync(reader);
    return writer;
  } finally {
    rmSync(folder, { recursive: true });
  }
}
