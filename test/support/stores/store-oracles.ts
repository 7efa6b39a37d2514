/** Servers in separate processes that share one store. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ServedNodes } from "../processes/cluster-run.ts";
import { type Ended, Processes, type Running } from "../processes/server-process.ts";
import { Stubs } from "../processes/stubs.ts";
import { until } from "../until.ts";

interface Oracle {
  readonly address: string;
  readonly args: readonly string[];
  readonly processes: Running[];
  mayEnd: boolean;
}

export class StoreOracles implements ServedNodes {
  readonly #processes = new Processes();
  readonly #oracles: readonly Oracle[];

  /**
   * Starts a server on each port.
   * @param args what follows `tsoracle serve`
   */
  constructor(ports: readonly number[], args: readonly string[]) {
    this.#oracles = ports.map((port) => {
      const address = `127.0.0.1:${port}`;
      return {
        address,
        args: ["serve", ...args, "--listen", address],
        processes: [],
        mayEnd: false,
      };
    });
    for (const index of ports.keys()) this.restart(index);
  }

  get endpoints(): readonly string[] {
    return this.#oracles.map(({ address }) => address);
  }

  signal(index: number, signal: "SIGKILL" | "SIGTERM" | "SIGSTOP" | "SIGCONT"): void {
    this.process(index).signal(signal);
    if (signal === "SIGKILL" || signal === "SIGTERM") this.#at(index).mayEnd = true;
  }

  process(index: number): Running {
    const running = this.#at(index).processes.at(-1);
    if (running === undefined) throw new Error(`server ${index} was never started`);
    return running;
  }

  ended(index: number): Promise<Ended> {
    return this.process(index).ended;
  }

  restart(index: number): void {
    const oracle = this.#at(index);
    oracle.mayEnd = false;
    oracle.processes.push(this.#processes.start(oracle.args));
  }

  /** The one that serves, if one does. @param except stands still, and would not answer */
  async leader(except?: number): Promise<number | undefined> {
    for (const index of this.#oracles.keys()) {
      if (index !== except && (await this.#answers(index, true))) return index;
    }
    return undefined;
  }

  checkNodes(): void {
    for (const [index, { mayEnd }] of this.#oracles.entries()) {
      const { isOver, stderr } = this.process(index);
      if (isOver && !mayEnd) throw new Error(`server ${index} has ended by itself:\n${stderr}`);
    }
  }

  async allAnswer(): Promise<void> {
    for (const index of this.#oracles.keys()) {
      await until(`server ${index} answers`, async () => (await this.#answers(index)) || undefined);
    }
  }

  saveLogs(folder: string): void {
    for (const [index, { processes }] of this.#oracles.entries()) {
      writeFileSync(
        join(folder, `server-${index}.log`),
        processes.map(({ stderr }) => stderr).join("\n"),
      );
    }
  }

  async end(): Promise<void> {
    await this.#processes.end();
  }

  async #answers(index: number, mustServe = false): Promise<boolean> {
    const stubs = new Stubs(this.#at(index).address);
    try {
      const answer = await stubs.ask(stubs.node, stubs.node.status, {});
      return answer.ok && (!mustServe || answer.value.serving);
    } finally {
      stubs.close();
    }
  }

  #at(index: number): Oracle {
    const oracle = this.#oracles[index];
    if (oracle === undefined) throw new Error(`there is no server ${index}`);
    return oracle;
  }
}
