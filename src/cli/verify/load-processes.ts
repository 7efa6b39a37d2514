/** Starts the load-generating processes and collects their calls. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import type { LoadPlan } from "./load.ts";
import type { Call } from "./rules/history.ts";

const PROGRAM = fileURLToPath(new URL("./load-process.js", import.meta.url));

export class LoadProcesses {
  readonly #children: readonly ChildProcess[];
  /** Resolves when all processes have exited. Rejects if one of them fails. */
  readonly ended: Promise<unknown>;
  /** Resolves when every process has started making calls. */
  readonly started: Promise<unknown>;

  constructor(plans: readonly LoadPlan[], record: (calls: readonly Call[]) => void) {
    this.#children = plans.map((plan) => {
      // Advanced serialization preserves bigints and byte arrays.
      const child = fork(PROGRAM, [], { serialization: "advanced" });
      child.on("message", (calls: readonly Call[]) => record(calls));
      child.send(plan);
      return child;
    });
    this.ended = Promise.all(this.#children.map(waitForExit));
    this.started = Promise.all(this.#children.map((child) => once(child, "message")));
    this.ended.catch(() => undefined); // awaited in `stop`
  }

  /** Stops the processes, and resolves when their last calls have been recorded. */
  async stop(): Promise<void> {
    for (const child of this.#children) if (child.connected) child.send("stop");
    await this.ended;
  }
}

function waitForExit(child: ChildProcess): Promise<void> {
  return new Promise((resolve, reject) => {
    child.once("error", reject);
    child.once("exit", (code, signal) => {
      if (code === 0) resolve();
      else reject(new Error(`a load-generating process exited with ${signal ?? code}`));
    });
  });
}
