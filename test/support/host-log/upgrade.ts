import { readFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";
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

/** Returns what an example backend of 0.5.0 has stored. */
export function readStoredLog(name: string): string {
  const file = new URL(`../../fixtures/released/0.5.0/${name}`, import.meta.url);
  return gunzipSync(readFileSync(file)).toString();
}

/** Continues that log, which has three large orders in its snapshot, and one order after it. */
export async function expectStoredLog(backend: LogBackend): Promise<void> {
  const stored = [..."abc"].map((letter) => letter.repeat(50_000)).concat("after the snapshot");
  const host = await startHost({ backend, node: 1 });
  try {
    await host.log.lead();
    await expect.poll(() => host.issue("new")).toBe(4);
    for (const [number, order] of stored.entries()) expect(await host.issue(order)).toBe(number);
    await host.log.compact();
  } finally {
    await host.close();
  }
}
