import { setTimeout as delay } from "node:timers/promises";

/** For one step to be seen: only a hang takes as long. */
const PATIENCE_MS = 60_000;

/** Looks again and again, until there is something. */
export async function until<T>(
  what: string,
  look: () => T | undefined | Promise<T | undefined>,
  everyMs = 10,
): Promise<T> {
  const endsAt = performance.now() + PATIENCE_MS;
  for (;;) {
    const found = await look();
    if (found !== undefined) return found;
    if (performance.now() > endsAt) throw new Error(`timed out waiting until ${what}`);
    await delay(everyMs);
  }
}
