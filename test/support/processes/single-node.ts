import { join } from "node:path";
import { initFileDirectory } from "../../../src/oracle/drivers/file.ts";
import { ManagedNode, NodeGroup } from "./node-group.ts";
import { reservePort } from "./ports.ts";

export class SingleNode extends NodeGroup<1> {
  /** Whether the newest process was killed or asked to stop. */
  isStopped = false;

  /** @param args further flags of the server */
  static async start(args: readonly string[]): Promise<SingleNode> {
    const single = new SingleNode();
    const address = `127.0.0.1:${await reservePort()}`;
    const directory = join(single.processes.directory(), "data");
    await initFileDirectory({ directory });
    const own = ["--listen", address, "--state-dir", directory];
    let starts = 0;
    const server = new ManagedNode(address, (env) => {
      single.isStopped = false;
      // The clock may be set back between two starts.
      const clock = { CLOCK_BEHIND_MS: String(700 * (starts++ % 3)) };
      return single.processes.start([...own, ...args], { fails: true, env: { ...clock, ...env } });
    });
    single.nodes.set(1, server);
    server.launch();
    return single;
  }

  get server(): ManagedNode {
    return this.node(1);
  }

  /** Tolerates a process that has already exited, because the caller checks its exit status. */
  stop(signal: "SIGKILL" | "SIGTERM"): void {
    this.isStopped = true;
    this.server.mayEnd = true;
    this.server.process.child.kill(signal);
  }
}
