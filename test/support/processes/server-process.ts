/**
 * Runs the real command in child processes, and stops them by pid. Any process that remains at the
 * end of a test is killed.
 */

import { type ChildProcess, type IOType, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { devNull, tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { isEmpty } from "../first-start.ts";
import { programOf } from "./programs.ts";

/** The command as it is installed: it runs what `npm run build` made. */
export const COMMAND = fileURLToPath(new URL("../../../bin/tsoracle.js", import.meta.url));
const STALLS = new URL("./programs/stalls.js", import.meta.url).href;
const FAILING = new URL("./programs/failing-node.js", import.meta.url).href;

export interface StartOptions {
  /** Variables that are added to those of `commandEnvironment`. */
  readonly env?: Readonly<Record<string, string>> | undefined;
  readonly cwd?: string | undefined;
  readonly uid?: number | undefined;
  /** A prefix for the command line, such as `strace -f`. */
  readonly wrapper?: readonly string[] | undefined;
  /** The source file of a test program to run instead of the command. */
  readonly script?: string | undefined;
  /** An executable to run instead of the command. It inherits the whole environment. */
  readonly program?: string | undefined;
  /** Opens an IPC channel. */
  readonly ipc?: boolean | undefined;
  /** Allows `stall` to pause the process at a failpoint. */
  readonly stalls?: boolean | undefined;
  /** Allows `ArmedNode` to inject failures at failpoints. */
  readonly fails?: boolean | undefined;
  /** Replaces the pipe that captures the standard output. */
  readonly stdout?: IOType | number | undefined;
}

export interface Ended {
  /** The exit code, or `undefined` if a signal ended the process. */
  readonly code: number | undefined;
  readonly signal: NodeJS.Signals | undefined;
  readonly stdout: string;
  readonly stderr: string;
}

/** All running processes, which are killed if the test runner exits. */
const alive = new Set<Running>();
process.once("exit", () => {
  for (const each of alive) each.killNow();
});

/** One running command. */
export class Running {
  readonly child: ChildProcess;
  /** Resolves when the process has exited and all its output has been read. */
  readonly ended: Promise<Ended>;
  stdout = "";
  stderr = "";
  #isOver = false;
  readonly #isGroup: boolean;
  readonly #said = new Set<string>();
  readonly #watchers = new Set<() => void>();

  constructor(args: readonly string[], options: StartOptions = {}) {
    const { env, cwd, uid, program, wrapper = [], stdout = "pipe" } = options;
    const [file = "", ...rest] = [...wrapper, ...commandOf(options), ...args];
    const hasChannel = options.ipc || options.stalls || options.fails;
    this.child = spawn(file, rest, {
      cwd,
      uid,
      env: { ...(program === undefined ? commandEnvironment() : process.env), ...env },
      stdio: ["ignore", stdout, "pipe", ...(hasChannel ? (["ipc"] as const) : [])],
      // A separate process group lets the command be killed together with its wrapper.
      detached: wrapper.length > 0,
    });
    this.#isGroup = wrapper.length > 0;
    this.child.stdout?.setEncoding("utf8").on("data", (text: string) => {
      this.stdout += text;
      this.#changed();
    });
    this.child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      this.stderr += text;
      this.#changed();
    });
    this.child.on("message", (message) => {
      this.#said.add(String(message));
      this.#changed();
    });
    this.ended = new Promise((resolve, reject) => {
      this.child.once("error", reject);
      this.child.once("close", (code, signal) => {
        resolve({
          code: code ?? undefined,
          signal: signal ?? undefined,
          stdout: this.stdout,
          stderr: this.stderr,
        });
      });
    });
    alive.add(this);
    const over = (): void => {
      alive.delete(this);
      this.#isOver = true;
      this.#changed();
    };
    this.ended.then(over, over);
  }

  get pid(): number {
    const { pid } = this.child;
    if (pid === undefined) throw new Error("the process did not start");
    return pid;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Reports each further line of an output stream. */
  onLine(stream: "stdout" | "stderr", listener: (line: string) => void): this {
    const input = this.child[stream];
    if (input !== null) createInterface({ input }).on("line", listener);
    return this;
  }

  /** Sends a signal to the process, by its pid. */
  signal(name: NodeJS.Signals): void {
    process.kill(this.pid, name);
  }

  async kill(): Promise<Ended> {
    this.killNow();
    return this.ended;
  }

  killNow(): void {
    if (this.#isOver || this.child.pid === undefined) return;
    if (this.#isGroup) process.kill(-this.pid, "SIGKILL");
    else this.child.kill("SIGKILL");
  }

  /** Sends SIGTERM, and waits for the exit. */
  async stop(): Promise<Ended> {
    if (!this.#isOver) this.child.kill("SIGTERM");
    return this.ended;
  }

  /**
   * Waits until `isThere` returns a value, and rejects if the process exits first. `isThere` is
   * called after each output or IPC message.
   */
  async until<T>(what: string, isThere: () => T | undefined): Promise<T> {
    for (;;) {
      const found = isThere();
      if (found !== undefined) return found;
      if (this.#isOver) {
        throw new Error(
          `the process ended before ${what}\nstdout: ${this.stdout}\nstderr: ${this.stderr}`,
        );
      }
      await new Promise<void>((resolve) => {
        const watcher = (): void => {
          this.#watchers.delete(watcher);
          resolve();
        };
        this.#watchers.add(watcher);
      });
    }
  }

  /**
   * Waits for the address that the server prints. A single node is then serving, whereas a
   * cluster's node is only listening, and may never lead.
   */
  serving(): Promise<string> {
    return this.until("it served", () => /^serving on (\S+)\n/m.exec(this.stdout)?.[1]);
  }

  /** Like `serving`, but also waits until the node leads. The log level must include `info`. */
  async leading(): Promise<string> {
    await this.logged("serving");
    return this.serving();
  }

  /** Waits for the first log line with this `event`. */
  logged(event: string): Promise<Readonly<Record<string, unknown>>> {
    return this.until(`it logged the event ${event}`, () =>
      logLines(this.stderr).find((line) => line["event"] === event),
    );
  }

  /**
   * Stalls the next operation that reaches this failpoint, until `release`. Resolves once the
   * failpoint is armed.
   */
  async stall(failpoint: string, how: "stall" | "drop" = "stall"): Promise<void> {
    this.#said.delete(`reached ${failpoint}`);
    await this.#ask(`${how} ${failpoint}`);
  }

  /** Waits until an operation has reached the failpoint. */
  async stalled(failpoint: string): Promise<void> {
    await this.until(`something came to ${failpoint}`, () =>
      this.#said.has(`reached ${failpoint}`) ? true : undefined,
    );
  }

  async release(failpoint: string): Promise<void> {
    await this.#ask(`release ${failpoint}`);
  }

  async #ask(request: string): Promise<void> {
    this.#said.delete(`done ${request}`);
    this.child.send(request);
    await this.until(`it did: ${request}`, () =>
      this.#said.has(`done ${request}`) ? true : undefined,
    );
  }

  #changed(): void {
    for (const watcher of [...this.#watchers]) watcher();
  }
}

function commandOf({ program, script, stalls, fails }: StartOptions): readonly string[] {
  if (program !== undefined) return [program];
  const { path, execArgv } =
    script === undefined ? { path: COMMAND, execArgv: [] } : programOf(script);
  const preloaded = [
    ...(stalls ? ["--import", STALLS] : []),
    ...(fails ? ["--import", FAILING] : []),
  ];
  return [process.execPath, ...preloaded, ...execArgv, path];
}

export interface Server extends Running {
  readonly address: string;
}

/** Tracks a test's processes and directories. `end()` kills and removes those that remain. */
export class Processes {
  readonly #running = new Set<Running>();
  readonly #directories: string[] = [];

  start(args: readonly string[], options?: StartOptions): Running {
    const running = new Running(args, options);
    this.#running.add(running);
    return running;
  }

  /** Runs a command to its end. */
  run(args: readonly string[], options?: StartOptions): Promise<Ended> {
    return this.start(args, options).ended;
  }

  /**
   * Starts a server on a port that the system chooses, and returns once it serves. An empty
   * directory gets a new oracle.
   */
  async serve(
    directory: string,
    args: readonly string[] = [],
    options?: StartOptions,
  ): Promise<Server> {
    const init = isEmpty(directory) ? ["--init"] : [];
    const running = this.start(
      ["--listen", "127.0.0.1:0", "--state-dir", directory, ...init, ...args],
      options,
    );
    const address = await running.serving();
    return Object.assign(running, { address });
  }

  /** A new empty directory. */
  directory(): string {
    const made = mkdtempSync(join(tmpdir(), "tsoracle-process-"));
    this.#directories.push(made);
    return made;
  }

  async end(): Promise<void> {
    for (const each of this.#running) each.killNow();
    await Promise.allSettled([...this.#running].map(({ ended }) => ended));
    this.#running.clear();
    for (const each of this.#directories.splice(0)) rmSync(each, { recursive: true, force: true });
  }
}

/** Parses the complete JSON lines of a log, and ignores all other output. */
export function logLines(stderr: string): readonly Readonly<Record<string, unknown>>[] {
  return stderr
    .split("\n")
    .flatMap((line) => (line.startsWith("{") && line.endsWith("}") ? [JSON.parse(line)] : []));
}

/** The environment of the tests, without the variables that are meant for the command. */
export function commandEnvironment(): Record<string, string | undefined> {
  const ours = Object.entries(process.env).filter(
    ([name]) => !/^(TSORACLE_|NODE_|VITEST)/.test(name),
  );
  // servers would compete for the default port; tests of metrics turn them on
  const metrics = { TSORACLE_NO_METRICS: "true" };
  // The record of default directories cannot be written there, so no test affects another.
  return { ...Object.fromEntries(ours), ...metrics, NO_COLOR: "1", XDG_STATE_HOME: devNull };
}
