/** Servers in separate processes that share one store. */
import { expect } from "vitest";
import { runInProcess } from "../in-process.ts";
import { ManagedNode, NodeGroup } from "../processes/node-group.ts";

/** Runs `tsoracle init` with the flags that locate a store. */
export async function initialiseStore(flags: readonly string[]): Promise<void> {
  const { code, stderr } = await runInProcess(["init", ...flags]);
  expect(code, stderr).toBe(0);
}

export class StoreOracles extends NodeGroup {
  /**
   * Starts a server on each port.
   * @param args what follows `tsoracle serve`
   */
  constructor(ports: readonly number[], args: readonly string[]) {
    super();
    for (const [index, port] of ports.entries()) {
      const address = `127.0.0.1:${port}`;
      const spawn = () => this.processes.start(["serve", ...args, "--listen", address]);
      this.nodes.set(index, new ManagedNode(address, spawn));
      this.restart(index);
    }
  }
}
