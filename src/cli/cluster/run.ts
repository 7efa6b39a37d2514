/** Supervises the nodes of `tsoracle cluster`: restarts killed nodes and stops all together. */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, writeSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { EXIT, ExitError } from "../../lib/base/exit-codes.ts";
import { quoteForShell } from "../../lib/base/shell.ts";
import { closeToOthers, FILE_MODE } from "../../lib/disk/modes.ts";
import { pause } from "../../lib/platform/timers.ts";
import { onReloadSignal, onStopSignals } from "../io/signals.ts";
import { printLine } from "../io/standard-streams.ts";
import { type ClockFlags, clockArguments } from "../options/clock-options.ts";
import { type EngineFlags, formatStorageFlag } from "../options/engines.ts";
import { formatDuration } from "../options/values.ts";
import type { ClusterPlan } from "./plan.ts";

const COMMAND = fileURLToPath(new URL("../../../bin/tsoracle.js", import.meta.url));
const IDS = [1, 2, 3] as const;
/**
 * The delay before a killed node is restarted. It is long enough for the user to see that the other
 * nodes continue without it.
 */
const RESTART_DELAY_MS = 5_000;
/**
 * A module that each node preloads. It stops the node on a message from this process, or when this
 * process exits, even if it was killed. It raises SIGTERM as an event, because sending that signal
 * on Windows kills a process.
 */
const STOP_WITH_PARENT =
  'data:text/javascript,const stop=()=>process.emit("SIGTERM","SIGTERM")||process.exit();process.on("message",stop).on("disconnect",stop);process.channel.unref()';
const IS_WINDOWS = process.platform === "win32";

/** The flags that are forwarded to each node. */
export interface NodeFlags extends ClockFlags, EngineFlags {
  readonly electionTimeout?: number;
}

/** @throws OracleError if a node could not start with the engine. Nothing is created or changed. */
export async function checkNodeEngines(dataDir: string, { storage }: EngineFlags): Promise<void> {
  const { checkEngine } = await import("../../paxos/storage/engines.ts");
  for (const id of IDS) {
    const directory = join(dataDir, `${id}`);
    await checkEngine({ directory, engine: storage, formatOption: formatStorageFlag });
  }
}

/**
 * Returns when a signal has stopped all nodes.
 * @throws ExitError if two nodes have failed, because the third has no quorum.
 */
export async function runCluster(plan: ClusterPlan, flags: NodeFlags): Promise<void> {
  const cluster = new ClusterSupervisor(plan, flags);
  const stop = (signal: NodeJS.Signals): void => {
    printLine(`${signal}: stopping; a second signal kills all nodes`);
    cluster.stop();
  };
  onStopSignals({ stop, force: () => cluster.kill() });
  onReloadSignal(() => printLine("SIGHUP: ignored; send SIGTERM to stop the nodes"));
  await cluster.run();
  printLine(`stopped; the next start continues with the data in ${plan.directory}`);
}

class ClusterSupervisor {
  readonly #plan: ClusterPlan;
  readonly #flags: NodeFlags;
  readonly #nodes = new Map<number, ChildProcess>();
  readonly #stopping = new AbortController();
  /** The failure reason of each failed node. */
  readonly #faults: string[] = [];
  #hasLed = false;

  constructor(plan: ClusterPlan, flags: NodeFlags) {
    this.#plan = plan;
    this.#flags = flags;
  }

  async run(): Promise<void> {
    printLine(`three nodes with their data in ${this.#plan.directory}`, "");
    for (const id of IDS) await closeToOthers(this.#logPath(id));
    const running = IDS.map((id) => this.#keepRunning(id));
    try {
      await Promise.all(running);
    } catch (error) {
      this.stop(); // Otherwise the other nodes would keep running unsupervised.
      await Promise.allSettled(running);
      throw error;
    }
    if (this.#faults.length > 1) {
      throw new ExitError(
        EXIT.failed,
        `two of three nodes have failed, so the cluster has no quorum: ${this.#faults.join("; ")}`,
      );
    }
  }

  /** Shuts all nodes down gracefully. The message fails only for a node that has already exited. */
  stop(): void {
    this.#stopping.abort();
    for (const node of this.#nodes.values()) node.send("stop", () => undefined);
  }

  kill(): void {
    for (const node of this.#nodes.values()) node.kill("SIGKILL");
  }

  /** Starts a node, and restarts it if it is killed or stopped, but not if it fails. */
  async #keepRunning(id: number): Promise<void> {
    const { signal } = this.#stopping;
    for (let isFirst = true; !signal.aborted; isFirst = false) {
      const node = this.#start(id, isFirst);
      const ended = once(node, "close"); // Unlike "exit", "close" waits until the log is complete.
      printLine(
        isFirst
          ? `  node ${id}  ${this.#endpoint(id)}  pid ${node.pid}  log ${this.#logPath(id)}  metrics ${this.#metricsAddress(id)}`
          : `node ${id} is back (pid ${node.pid})`,
      );
      const [code, killedBy] = await ended;
      if (signal.aborted) return;
      let ending = killedBy === null ? "stopped" : `killed by ${killedBy}`;
      if (code > 0) {
        const reason = await readExitReason(this.#logPath(id));
        // Windows reports a kill as an exit code. Only a node that failed ends its JSON log with text.
        if (!IS_WINDOWS || !reason.startsWith("{")) return this.#onFault(id, reason);
        ending = "killed";
      }
      printLine(`node ${id} was ${ending}; restarting it in ${RESTART_DELAY_MS / 1_000} s`);
      await pause(RESTART_DELAY_MS, signal);
    }
  }

  /** `--accept-clock-jump` is passed only at the node's first start. */
  #start(id: number, isFirst: boolean): ChildProcess {
    const { maxClockJump, electionTimeout, storage, peerTransport } = this.#flags;
    const { directory, clients, peers } = this.#plan;
    const formatList = (ports: readonly number[]): string =>
      ports.map((port, index) => `${index + 1}=127.0.0.1:${port}`).join(",");
    const args = [
      "--node-id",
      `${id}`,
      "--peers",
      formatList(peers),
      "--tso-peers",
      formatList(clients),
      "--data-dir",
      join(directory, `${id}`),
      "--metrics-listen",
      this.#metricsAddress(id),
      "--storage",
      storage,
      "--peer-transport",
      peerTransport,
      ...clockArguments(isFirst ? this.#flags : { maxClockJump }),
    ];
    if (electionTimeout !== undefined) {
      args.push("--election-timeout", formatDuration(electionTimeout));
    }
    const log = openSync(this.#logPath(id), "a", FILE_MODE);
    const node = spawn(
      process.execPath,
      ["--import", STOP_WITH_PARENT, COMMAND, "serve", "paxos", ...args],
      {
        stdio: ["ignore", "ignore", "pipe", "ipc"],
        // Ctrl-C signals the terminal's entire process group. The message from `stop` would then be
        // the node's second signal, which skips the graceful shutdown.
        detached: true,
        env: Object.fromEntries(
          Object.entries(process.env).filter(([name]) => !name.startsWith("TSORACLE_")),
        ),
      },
    );
    this.#follow(id, node, log);
    this.#nodes.set(id, node);
    return node;
  }

  /** Copies the node's stderr to `log`, closes `log` afterwards, and reports leadership. */
  #follow(id: number, node: ChildProcess, log: number): void {
    const { stderr } = node;
    if (stderr === null) return;
    stderr.on("data", (bytes: Uint8Array) => {
      try {
        writeSync(log, bytes);
      } catch {
        // If the disk is full, the node keeps running without its log file.
      }
    });
    stderr.once("close", () => closeSync(log));
    createInterface({ input: stderr }).on("line", (line) => {
      if (line.includes('"event":"serving"')) this.#onLeader(id, node);
    });
  }

  #onLeader(id: number, { pid }: ChildProcess): void {
    if (!this.#hasLed) printLine("");
    printLine(`node ${id} leads (pid ${pid})`);
    if (this.#hasLed) return;
    this.#hasLed = true;
    const endpoints = quoteForShell(IDS.map((each) => this.#endpoint(each)).join(","));
    printLine(
      "",
      "In another terminal, in this directory:",
      `  npx tsoracle ts --endpoints ${endpoints}`,
      `  npx tsoracle status --endpoints ${endpoints}`,
      `  ${IS_WINDOWS ? "taskkill /F /PID" : "kill -9"} ${pid}    # kills the leader: another node takes over, and this one is restarted`,
      `In a browser, the status of the cluster: http://${this.#metricsAddress(id)}/`,
      "Ctrl-C stops all three.",
      "",
    );
  }

  #onFault(id: number, reason: string): void {
    printLine(`node ${id} has failed and will not be restarted: ${reason}`);
    this.#faults.push(`node ${id}: ${reason}`);
    if (this.#faults.length > 1) this.stop();
  }

  #endpoint(id: number): string {
    return `127.0.0.1:${this.#plan.clients[id - 1]}`;
  }

  #metricsAddress(id: number): string {
    return `127.0.0.1:${this.#plan.metrics[id - 1]}`;
  }

  #logPath(id: number): string {
    return join(this.#plan.directory, `${id}.log`);
  }
}

/** Returns the last line of a node's log, which contains the reason for its exit. */
async function readExitReason(log: string): Promise<string> {
  return (
    (await readFile(log, "utf8"))
      .trimEnd()
      .split("\n")
      .at(-1)
      ?.replace(/^error: /, "") ?? ""
  );
}
