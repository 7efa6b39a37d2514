/** Operates three secured nodes as the manual says, whichever program they run. */
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import type { Books } from "../../support/processes/books.ts";
import { readBlock, type Shell } from "../../support/processes/manual-shell.ts";
import { edit } from "../../support/processes/sample-project.ts";
import type { Running } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";

export const IDS = [1, 2, 3];
/** The options with which the application calls the cluster. */
export const AS_BILLING = "--token-file billing.token --timeout 60s";
const SET_UP = readBlock("cluster", "TSORACLE_PEER_TLS_CA");

export class Operator {
  readonly #shell: Shell;
  readonly #start: (id: number) => Promise<Running>;
  readonly #nodes = new Map<number, Running>();

  /** @param start starts the node of the host `tso-ID.internal`, on the directory `node-ID` */
  constructor(shell: Shell, start: (id: number) => Promise<Running>) {
    this.#shell = shell;
    this.#start = start;
  }

  /** Gives the project's own commands the variables of "Set up your shell". */
  async setUp(): Promise<void> {
    const lines = (await this.run("env")).matchAll(/^(TSORACLE_\w+)=(.*)$/gm);
    const { addresses, commandVariables } = this.#shell.project;
    for (const [, name = "", value = ""] of lines) commandVariables[name] = value;
    for (const address of [...addresses.values()]) addresses.set(address, address);
  }

  run(...lines: string[]): Promise<string> {
    return this.#shell.run(SET_UP, ...lines);
  }

  async start(...ids: number[]): Promise<void> {
    for (const id of ids) this.#nodes.set(id, await this.#start(id));
  }

  async stop(...ids: number[]): Promise<void> {
    const ends = await Promise.all(ids.map((id) => this.#nodes.get(id)?.stop()));
    for (const id of ids) this.#nodes.delete(id);
    for (const end of ends) expect(end?.code, end?.stderr).toBe(0);
  }

  /** Kills the nodes, and deletes their data directories. */
  async loseDisks(...ids: number[]): Promise<void> {
    for (const id of ids) {
      await this.#nodes.get(id)?.kill();
      this.#nodes.delete(id);
      rmSync(join(this.#shell.directory, `node-${id}`), { recursive: true });
    }
  }

  /** Repeats a command until its output matches, and returns that output. */
  async waitFor(command: string, pattern: RegExp): Promise<string> {
    let last = "";
    const look = async () => {
      for (const { isOver, stderr } of this.#nodes.values()) expect(isOver, stderr).toBe(false);
      last = (await this.#shell.project.runCommand(`${command} --timeout 5s`)).stdout;
      return pattern.test(last) ? last : undefined;
    };
    return until(`${command} matches ${pattern}`, look, 100).catch((error) => {
      throw new Error(`${error.message}\n${last}`, { cause: error });
    });
  }

  waitUntilHealthy(): Promise<string> {
    return this.waitFor("status", /^ok.* 3 of 3/);
  }

  /** Stops all nodes and starts them again, restarts them in turn, and replaces a lost disk. */
  async surviveRestartsAndALostDisk(books: Books): Promise<void> {
    await this.stop(...IDS);
    await this.start(...IDS);
    await this.waitUntilHealthy();
    await books.audit();

    const [mayFail = ""] = /until .*done/.exec(readBlock("cluster", "systemctl restart")) ?? [];
    const verify = readBlock("monitoring", "tsoracle verify");
    const verifying = await this.#shell.start(`${SET_UP}exec ${verify}`);
    await verifying.until("it has begun", () => verifying.stderr.match(/calls per second/)?.[0]);
    for (const id of IDS) {
      await this.run(edit(mayFail, /sleep 1/, "sleep 0.1"));
      await this.stop(id);
      await this.start(id);
    }
    await this.waitUntilHealthy();
    verifying.signal("SIGINT");
    const { code, stdout } = await verifying.ended;
    expect(code, stdout).toBe(0);
    await books.audit();

    await this.loseDisks(2);
    await books.audit();
    await this.start(2);
    await this.waitFor("admin members", /^\W*4\b.*learner/m);
    expect(await this.waitFor("status", /^degraded/)).not.toMatch(/restore a|recovery\.md/);
    await this.run(readBlock("membership", "admin replace 2 4"));
    await this.waitUntilHealthy();
    await books.audit();
  }

  /**
   * Lets the nodes 2 and 3 join a recovered node 1, and runs the block that promotes them.
   * Returns the list of the learners, followed by the final status.
   */
  async returnToThree(promotion: string): Promise<string> {
    await this.start(2, 3);
    await this.waitFor("status", /^\w+: .* 3 of 3/);
    const learners = await this.waitFor("admin members", /(learner.*has the whole log.*){2}/s);
    await this.run(promotion);
    return learners + (await this.waitUntilHealthy());
  }

  /** Adds rights to the user `billing`. */
  allowBilling(rights: object): void {
    const users = JSON.parse(readFileSync(join(this.#shell.directory, "access.json"), "utf8"));
    Object.assign(users.billing, rights);
    this.#shell.project.write("access.json", JSON.stringify(users));
  }
}
