/** Tells whether a debugger can pause this process. */
import type { Logger } from "../../lib/base/logger.ts";

const warned = new WeakSet<Logger>();

/**
 * Whether time limits must be lifted, because they would count a pause at a breakpoint. Node does
 * not report whether a debugger has connected to the open port, so each logger is warned once.
 */
export function mustLiftTimeLimits(logger: Logger): boolean {
  if (!isInspectorOpen()) return false;
  if (!warned.has(logger)) {
    warned.add(logger);
    logger.warn(
      { event: "inspector-open" },
      "commands and migrations have no time limit while the inspector's port is open, so an endless loop would hang this process. In production, restart it without --inspect, or call inspector.close()",
    );
  }
  return true;
}

function isInspectorOpen(): boolean {
  try {
    return process.getBuiltinModule("node:inspector").url() !== undefined;
  } catch {
    return false; // The runtime has no inspector, or denies access to it.
  }
}
