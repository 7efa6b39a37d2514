/** A temporary folder with one daemon in it. Neither outlives the test's process. */
import {
  type ChildProcess,
  type ChildProcessByStdio,
  execFile,
  execFileSync,
  spawn,
} from "node:child_process";
import { once } from "node:events";
import { chownSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Writable } from "node:stream";
import { promisify } from "node:util";
import { TOOLS_ENV } from "../tools.ts";
import { until } from "../until.ts";

/**
 * Reads the daemon's current pid, or an empty line when it has ended, until its input is closed.
 * The system closes it even if the test's process is killed.
 */
const JANITOR = `
while read -r line; do pid=$line; done
if [ -n "$pid" ]; then
  kill -s "$2" "$pid"
  for _ in 1 2 3 4 5 6 7 8 9 10; do kill -0 "$pid" || break; sleep 1; done
fi
rm -rf "$1"`;

export class Workplace {
  readonly path = mkdtempSync(join(tmpdir(), "tsoracle-postgres-"));
  /** What the daemon has written to its standard error, over all its starts. */
  log = "";
  readonly #user = findUnprivilegedUser();
  readonly #lastSignal: NodeJS.Signals;
  readonly #janitor: ChildProcessByStdio<Writable, null, null>;
  #daemon: ChildProcess | undefined;

  /** @param lastSignal ends the daemon immediately, and leaves nothing of it behind */
  constructor(lastSignal: "QUIT" | "KILL") {
    this.#lastSignal = `SIG${lastSignal}`;
    this.#janitor = spawn("sh", ["-c", JANITOR, "sh", this.path, lastSignal], {
      detached: true,
      stdio: ["pipe", "ignore", "ignore"],
    });
    this.#own(this.path);
  }

  /** Writes a file that only the daemon's user can read, and returns its path. */
  write(name: string, content: string | Uint8Array): string {
    const path = join(this.path, name);
    writeFileSync(path, content, { mode: 0o600 });
    this.#own(path);
    return path;
  }

  /** Runs a program to its end as the daemon's user, and returns its output. */
  async run(program: string, args: readonly string[]): Promise<string> {
    const options = { ...this.#spawnOptions(), maxBuffer: 2 ** 28 };
    return (await promisify(execFile)(program, args, options)).stdout;
  }

  /** Starts the daemon, and returns when `isReady` says so. */
  async start(
    program: string,
    args: readonly string[],
    isReady: () => Promise<boolean>,
  ): Promise<void> {
    if (this.#daemon !== undefined) throw new Error(`${program} is already running`);
    const daemon = spawn(program, args, {
      ...this.#spawnOptions(),
      stdio: ["ignore", "ignore", "pipe"],
    });
    await once(daemon, "spawn");
    this.#daemon = daemon;
    this.#janitor.stdin.write(`${daemon.pid}\n`);
    daemon.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.log += text;
    });
    daemon.once("exit", () => {
      this.#daemon = undefined;
      this.#janitor.stdin.write("\n");
    });
    const look = async (): Promise<true | undefined> => {
      if (this.#daemon !== daemon) throw new Error(`${program} has ended:\n${this.log}`);
      return (await isReady()) || undefined;
    };
    await until(`${program} accepts connections`, look, 25);
  }

  /** Sends the daemon a signal, if it is running, and waits for its end. */
  async stop(signal: NodeJS.Signals): Promise<void> {
    if (this.#daemon === undefined) return;
    const ended = once(this.#daemon, "exit");
    this.#daemon.kill(signal);
    await ended;
  }

  async close(): Promise<void> {
    await this.stop(this.#lastSignal);
    if (this.#janitor.stdin.writableEnded) return;
    this.#janitor.stdin.end();
    await once(this.#janitor, "exit");
  }

  #own(path: string): void {
    if (this.#user !== undefined) chownSync(path, this.#user.uid, this.#user.gid);
  }

  /** Omits the developer's `PG*` variables, which could point a tool at another database. */
  #spawnOptions(): { cwd: string; env: NodeJS.ProcessEnv; uid?: number; gid?: number } {
    return { cwd: this.path, env: { PATH: TOOLS_ENV.PATH, LC_ALL: "C" }, ...this.#user };
  }
}

/** PostgreSQL and PgBouncer refuse to run as root. */
function findUnprivilegedUser(): { readonly uid: number; readonly gid: number } | undefined {
  if (process.getuid?.() !== 0) return undefined;
  const id = (flag: string): number =>
    Number(execFileSync("sh", ["-c", `id ${flag} postgres 2>/dev/null || id ${flag} "nobody"`]));
  return { uid: id("-u"), gid: id("-g") };
}
