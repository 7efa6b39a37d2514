import { setTimeout as delay } from "node:timers/promises";

/** The timeout for one wait, which only a hang should reach. */
const PATIENCE_MS = 60_000;

/** Polls `look` until it returns a value other than `undefined`. */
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
