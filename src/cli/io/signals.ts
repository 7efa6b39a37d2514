/** Handles SIGINT, SIGTERM and SIGHUP for a server and for `tsoracle cluster`. */
import { closeSync, openSync } from "node:fs";
import { constants, devNull } from "node:os";
import { isatty } from "node:tty";

/** The standard streams that were terminals at startup. `isatty` is false once one has closed. */
const TERMINALS = [0, 1, 2].filter((fd) => isatty(fd));

const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;
/** How long a server may take to finish starting after it has received a stop signal. */
const START_MS = 5_000;
/** The signals received before `onStopSignals` was called. */
const early: NodeJS.Signals[] = [];

/** How long a server's last bytes may take to leave after everything has been closed. */
const LINGER_MS = 1_000;
let isServer = false;

/**
 * Queues SIGINT and SIGTERM for `onStopSignals`, so that a server that is stopped during startup
 * closes what it has opened and exits with 0. Call this as early as possible.
 */
export function keepStopSignals(): void {
  for (const each of STOP_SIGNALS) process.on(each, keep);
}

function keep(signal: NodeJS.Signals): void {
  if (early.push(signal) > 1) exitBy(signal);
  // Exiting at any point of the startup is safe, because startup must also tolerate a crash.
  setTimeout(() => early.length > 0 && process.exit(0), START_MS).unref();
}

/** Exits with 0 if a signal is queued. A startup that waits indefinitely calls this periodically. */
export function exitIfSignalled(): void {
  if (early.length > 0) process.exit(0);
}

/** Exits immediately, with the conventional exit code for termination by `signal`. */
export function exitBy(signal: NodeJS.Signals): never {
  process.exit(128 + constants.signals[signal]);
}

export interface StopActions {
  /** Called once: on SIGINT or SIGTERM, or when the terminal is closed. */
  readonly stop: (signal: NodeJS.Signals) => void;
  /** Called on the second and any later SIGINT or SIGTERM. */
  readonly force: (signal: NodeJS.Signals) => void;
}

/**
 * Installs the stop handlers. Returns a function to call when a shutdown starts without a signal;
 * after that, the first SIGINT or SIGTERM calls `force`.
 */
export function onStopSignals({ stop, force }: StopActions): () => void {
  let isStopping = false;
  let wasSignalled = false;
  const begin = (signal: NodeJS.Signals): void => {
    if (isStopping) return;
    isStopping = true;
    stop(signal);
  };
  const onSignal = (signal: NodeJS.Signals): void => {
    if (wasSignalled) force(signal);
    wasSignalled = true;
    begin(signal);
  };
  for (const each of STOP_SIGNALS) process.on(each, onSignal).off(each, keep);
  for (const each of early.splice(0)) onSignal(each);
  // SIGHUP never counts as the second signal. Shells and systemd send it together with another
  // signal, in either order, without intending a forced exit.
  if (TERMINALS.length > 0) process.on("SIGHUP", begin).once("exit", replaceClosedTerminals);
  return () => {
    wasSignalled ||= !isStopping;
    isStopping = true;
  };
}

/**
 * Calls `reload` on SIGHUP, unless the process has a terminal, in which case SIGHUP means that the
 * terminal was closed. Call this as early as possible: until then, SIGHUP terminates the process.
 */
export function onReloadSignal(reload: () => void): void {
  if (TERMINALS.length === 0) process.on("SIGHUP", reload);
}

/**
 * Makes the process exit when the command has finished, even if a socket or a timer remains. Other
 * commands than servers must not do this, because their output may still be waiting for a reader.
 */
export function exitWhenFinished(): void {
  isServer = true;
}

/**
 * Call this when the command has finished. On a natural exit, Node removes its signal handlers
 * first, so a late SIGHUP would kill a process that has already shut down cleanly.
 */
export function handleSignalsUntilExit(): void {
  process.once("beforeExit", () => process.exit());
  if (isServer) setTimeout(() => process.exit(), LINGER_MS).unref();
}

/** Node restores terminal settings on exit, and aborts if a terminal has been closed. */
function replaceClosedTerminals(): void {
  for (const fd of TERMINALS) {
    if (isatty(fd)) continue;
    closeSync(fd);
    openSync(devNull, "r+"); // This reuses the descriptor that was just closed.
  }
}
