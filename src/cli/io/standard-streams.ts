/**
 * Non-blocking stdout and stderr for a server and for `tsoracle cluster`, which must keep running
 * if a reader stalls. `process.stdout` and `process.stderr` are unsuitable: they block on a
 * terminal, buffer without limit for a pipe, and prevent the process from exiting while a pipe is
 * full. The functions that print a line escape its control codes.
 */
import { execFileSync, spawn } from "node:child_process";
import { closeSync, constants, fstatSync, mkdtempSync, openSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isatty } from "node:tty";
import { inspect } from "node:util";
import { escapeControls } from "../../lib/base/control-codes.ts";
import { EXIT } from "../../lib/base/exit-codes.ts";
import { isErrno } from "../../lib/disk/disk.ts";
import { LineWriter, type Output } from "./line-writer.ts";

const STDOUT = 1;
const STDERR = 2;
const { O_RDONLY, O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants;

let stdout: LineWriter | undefined;
let stderr: LineWriter | undefined;

/** Writes each line and a line feed to stdout. */
export function printLine(...lines: readonly string[]): void {
  stdout ??= createLineWriter(STDOUT);
  for (const line of lines) stdout.write(`${escapeControls(line)}\n`);
}

/** Returns the writer for log lines, which end with a line feed and go to stderr. */
export function logWriter(): Pick<LineWriter, "write"> {
  stderr ??= createLineWriter(STDERR, gapLine);
  return { write: (line) => printError(line.slice(0, -1)) };
}

/** Returns the number of log lines dropped because the reader was too slow or had gone. */
export function droppedLogLines(): number {
  return stderr?.dropped ?? 0;
}

/** Writes a line to stderr, after any buffered log lines. */
export function printError(line: string): void {
  if (stderr === undefined) printNote(line);
  else stderr.write(`${escapeControls(line)}\n`);
}

/** Writes a line to stderr, for a command that has no log. */
export function printNote(line: string): void {
  process.stderr.write(`${escapeControls(line)}\n`);
}

/**
 * Keeps a reader that closes its pipe early, as `head` does, from crashing the command. Code that
 * must know of lost output still gets the error from its write. The listener is added on first use,
 * because creating a stream changes the blocking mode of a pipe that other processes share.
 */
export function tolerateClosedPipes(): void {
  for (const name of ["stdout", "stderr"] as const) {
    const { get } = Object.getOwnPropertyDescriptor(process, name) ?? {};
    if (get === undefined) continue;
    let stream: NodeJS.WriteStream | undefined;
    const onError = (error: unknown): void => {
      if (!isErrno(error, "EPIPE") && stream?.listenerCount("error") === 1) throw error;
    };
    Object.defineProperty(process, name, {
      get: () => {
        stream ??= get.call(process).on("error", onError);
        return stream;
      },
    });
  }
}

/**
 * Reports an uncaught error in place of Node, which would print its control codes, and would use a
 * single write that a full non-blocking socket refuses. An application's own handler has priority.
 */
export function reportFatalErrors(): void {
  process.on("uncaughtExceptionMonitor", () => {
    if (process.listenerCount("uncaughtException") > 0) return;
    if (process.hasUncaughtExceptionCaptureCallback()) return;
    process.once("uncaughtException", (error) => {
      // Only a stack frame, or an indented property of the error, starts a line.
      for (const line of inspect(error).split(/\n(?= +(?:at |\.\.\. |[\w[\]]+: )| *[}\]],?$)/m)) {
        printError(line);
      }
      process.exit(EXIT.failed);
    });
  });
}

function gapLine(lines: number): string {
  const msg = "earlier log lines were dropped because the log reader was too slow";
  const time = new Date().toISOString();
  return `${JSON.stringify({ level: "warn", time, event: "log-lines-dropped", lines, msg })}\n`;
}

function createLineWriter(fd: number, gap?: (lines: number) => string): LineWriter {
  const writer = new LineWriter(createOutput(fd), gap);
  const sleeper = new Int32Array(new SharedArrayBuffer(4));
  process.once("exit", () =>
    writer.end(
      () => performance.now(),
      (ms) => void Atomics.wait(sleeper, 0, 0, ms),
    ),
  );
  return writer;
}

function createOutput(fd: number): Output {
  const own = openNonBlocking(fd);
  return (bytes) => writeSync(own, bytes);
}

/**
 * Returns a non-blocking descriptor for the same pipe or terminal. The blocking mode is shared by
 * all processes that inherited `fd`, and a shell that writes to the same pipe would fail if the
 * mode changed, so the pipe or terminal is reopened if possible. A regular file has no reader and
 * is used unchanged.
 */
function openNonBlocking(fd: number): number {
  if (process.platform === "win32") return fd; // Node's pipes and consoles always block there.
  // After a plain stat of a pipe or socket, Node's realpathSync stops resolving links, and linked
  // dependencies fail to load. A bigint stat uses another buffer.
  const stats = fstatSync(fd, { bigint: true });
  const isPipe = stats.isFIFO();
  const isTerminal = isatty(fd);
  if (isPipe || isTerminal) {
    try {
      return openSync(`/proc/self/fd/${fd}`, O_WRONLY | O_NONBLOCK | O_NOCTTY);
    } catch {
      // This fails outside Linux, and if another user owns the terminal, as happens after `su`.
    }
  }
  if (isTerminal) {
    try {
      return openPipeTo(fd);
    } catch {
      // This fails if `mkfifo` or a temporary directory is not available.
    }
  }
  // Node makes a pipe or socket non-blocking when its stream is first accessed.
  if (isPipe || stats.isSocket()) void (fd === STDOUT ? process.stdout : process.stderr);
  return fd;
}

/**
 * Returns a pipe to a child process that writes to `terminal` and blocks in place of this process.
 * The child runs in a separate session, so that it survives Ctrl-C and prints the last lines.
 */
function openPipeTo(terminal: number): number {
  const folder = mkdtempSync(join(tmpdir(), "tsoracle-"));
  try {
    const path = join(folder, "log");
    execFileSync("mkfifo", [path], { stdio: "ignore" });
    // A FIFO cannot be opened for writing without a reader, and `cat` needs a blocking one.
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
