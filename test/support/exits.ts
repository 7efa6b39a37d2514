import { expect } from "vitest";
import type { SimulatedCluster } from "../../src/testing/failover/simulated-cluster.ts";

/**
 * Waits until a node has exited, and checks that all exits so far have this message. Without this
 * call, an exit fails the test when its cluster ends.
 */
export async function expectExit(
  cluster: Pick<SimulatedCluster<unknown>, "faults" | "until">,
  message: string | RegExp,
): Promise<void> {
  await cluster.until("a node exits", () => cluster.faults.length > 0);
  for (const fault of cluster.faults.splice(0)) expect(fault).toMatch(message);
}
