/**
 * Child processes of the benchmark. Each has one job, so that its cost can be measured separately.
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";

export interface Counters {
  /** CPU time since the process started. */
  readonly cpuUs: number;
  readonly flushes: number;
}

export interface Served {
  readonly address: string;
  counters(): Promise<Counters>;
  close(): Promise<void>;
}

export interface Child<First> {
  /** The first message, which the child sends when it is ready. */
  readonly first: First;
  /** Sends a message and returns the reply. Only one message may be in flight. */
  ask<Answer>(message: object): Promise<Answer>;
  close(): Promise<void>;
}

export interface ChildProgram {
  /**
   * The path, relative to this folder. The script sends a message when it is ready, replies to
   * every message, and exits when it is disconnected.
   */
  readonly script: string;
  readonly args?: readonly string[];
  /** A directory for a CPU profile, which is written when the process exits. */
  readonly profile?: string | undefined;
  /** Additional options of Node. */
  readonly nodeFlags?: readonly string[] | undefined;
}

/**
 * Starts a server. Its script sends `{ address }` once it is serving, and replies to every message
 * with its `Counters` (see `counters.ts`).
 */
export async function start(server: ChildProgram): Promise<Served> {
  const child = await startChild<{ readonly address: string }>(server);
  return {
    address: child.first.address,
    counters: () => child.ask<Counters>({}),
    close: () => child.close(),
  };
}

export async function startChild<First>({
  script,
  args = [],
  profile,
  nodeFlags = [],
}: ChildProgram): Promise<Child<First>> {
  const profiling = profile === undefined ? [] : ["--cpu-prof", `--cpu-prof-dir=${profile}`];
  const execArgv = [...process.execArgv, ...nodeFlags, ...profiling];
  const child = fork(fileURLToPath(new URL(script, import.meta.url)), args, { execArgv });
  const ended = once(child, "exit");
  const first = await nextMessage<First>(child);
  return {
    first,
    ask: <Answer>(message: object) => {
      child.send(message);
      return nextMessage<Answer>(child);
    },
    close: async () => {
      if (child.connected) child.disconnect();
      await ended;
    },
  };
}

function nextMessage<T>(child: ChildProcess): Promise<T> {
  return new Promise((resolve, reject) => {
    const onMessage = (message: unknown): void => {
      child.off("exit", onExit);
      resolve(message as T);
    };
    const onExit = (code: number | null): void => {
      child.off("message", onMessage);
      reject(new Error(`a child process of the benchmark exited with ${code}`));
    };
    child.once("message", onMessage);
    child.once("exit", onExit);
  });
}
