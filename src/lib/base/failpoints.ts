import type { FailpointName } from "./failpoint-sites.ts";
import { invariant } from "./invariant.ts";

/** `"drop"` skips the step that follows the site, if the site supports that. */
export type FailpointResult = "drop" | void;

/** The action of an armed site: it returns, throws, or delays by returning a promise. */
export type Failure = () => FailpointResult | Promise<FailpointResult>;

const armed = new Map<string, Failure>();
let anyArmed = false;

/**
 * A site at which a test can make production code throw, wait or crash. While no failpoint is
 * armed, it costs one comparison and returns undefined. Hot paths avoid the `await` with `if
 * (failpointsArmed()) await failpoint("x")`.
 */
export function failpoint(name: FailpointName): FailpointResult | Promise<FailpointResult> {
  return anyArmed ? armed.get(name)?.() : undefined;
}

/** Whether any failpoint is armed. */
export function failpointsArmed(): boolean {
  return anyArmed;
}

/** For synchronous sites: whether the next step is to be skipped. */
export function isDropped(name: FailpointName): boolean {
  return anyArmed && armed.get(name)?.() === "drop";
}

/** Arms a site. Call the returned function to disarm it. */
export function armFailpoint(name: string, failure: Failure): () => void {
  invariant(!armed.has(name), "a failpoint is armed once", { name });
  armed.set(name, failure);
  anyArmed = true;
  return () => {
    armed.delete(name);
    anyArmed = armed.size > 0;
  };
}
