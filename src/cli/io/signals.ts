/** SIGINT, SIGTERM and SIGHUP, for a server and for `tsoracle cluster`. */
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import { isatty } from "node:tty";

/** The standard streams that were a terminal at the start: one that is closed is none any more. */
const TERMINALS = [0, 1, 2].filter((fd) => isatty(fd));

const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;
/** Time that a server has to complete its start once it was told to stop. */
const START_MS = 5_000;
/** Those that came before `onStopSignals` was called. */
const early: NodeJS.Signals[] = [];

/**
 * Keeps SIGINT and SIGTERM for `onStopSignals`, so that a server which is stopped while it starts
 * closes what it has opened, and ends with 0. To be called as early as possible.
 */
export function keepStopSignals(): void {
  for (const each of STOP_SIGNALS) process.on(each, keep);
}

function keep(signal: NodeJS.Signals): void {
  if (early.push(signal) > 1) exitBy(signal);
  // A start can be interrupted at any moment: it is repeated after a crash, too.
  setTimeout(() => early.length > 0 && process.exit(0), START_MS).unref();
}

/** Ends the process at once, with the exit code of a process that the signal has ended. */
export function exitBy(signal: NodeJS.Signals): never {
  process.exit(128 + constants.signals[signal]);
}

export interface StopActions {
  /** Called once: on SIGINT or SIGTERM, or when the terminal is closed. */
  readonly stop: (signal: NodeJS.Signals) => void;
  /** Called on SIGINT or SIGTERM if either has come before. */
  readonly force: (signal: NodeJS.Signals) => void;
}

/**
 * Returns a function to call when everything closes without a signal: from then on, the first
 * SIGINT or SIGTERM calls `force`.
 */
export function onStopSignals({ stop, force }: StopActions): () => void {
  let isStopping = false;
  let isAsked = false;
  const begin = (signal: NodeJS.Signals): void => {
    if (isStopping) return;
    isStopping = true;
    stop(signal);
  };
  const onSignal = (signal: NodeJS.Signals): void => {
    if (isAsked) force(signal);
    isAsked = true;
    begin(signal);
  };
  for (const each of STOP_SIGNALS) process.on(each, onSignal).off(each, keep);
  for (const each of early.splice(0)) onSignal(each);
  // SIGHUP never counts as the second signal: shells and systemd send it along with another one, in
  // either order, and nobody has asked for haste.
  if (TERMINALS.length > 0) process.on("SIGHUP", begin).once("exit", replaceClosedTerminals);
  return () => {
    isAsked ||= !isStopping;
    isStopping = true;
  };
}

/**
 * Calls `reload` on SIGHUP if there is no terminal whose end it could mean. To be called as early
 * as possible: until then, the signal ends the process.
 */
export function onReloadSignal(reload: () => void): void {
  if (TERMINALS.length === 0) process.on("SIGHUP", reload);
}

/**
 * To be called when the command is done. Left to end by itself, Node removes its signal handlers
 * first, and a late SIGHUP would kill a process that has closed everything.
 */
export function handleSignalsUntilExit(): void {
  process.once("beforeExit", () => process.exit());
}

/** Node restores the settings of its terminals at its end, and aborts if one has been closed. */
function replaceClosedTerminals(): void {
  for (const fd of TERMINALS) {
    if (isatty(fd)) continue;
    closeSync(fd);
    openSync("/dev/null", "r+"); // gets the number that has just become free
  }
}
