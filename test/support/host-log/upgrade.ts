import { expect } from "vitest";
import { startHost } from "../../../examples/bring-your-own-log/host.ts";
import type { LogBackend } from "../../../src/index.ts";

/** Starts a node on each backend of one log in turn. Each leaves a snapshot, and an entry after it. */
export async function expectSharedLog(backends: readonly LogBackend[]): Promise<void> {
  for (const [turn, backend] of backends.entries()) {
    const host = await startHost({ backend, node: 1, init: turn === 0 });
    try {
      await host.log.lead();
      await expect.poll(() => host.issue(`in snapshot ${turn}`)).toBe(2 * turn);
      await host.log.compact();
      await expect.poll(() => host.issue(`after snapshot ${turn}`)).toBe(2 * turn + 1);
    } finally {
      await host.close();
    }
  }
}
