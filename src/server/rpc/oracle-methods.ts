import { VERSION } from "../../lib/base/version.ts";
import type { RuledUnaryMethod } from "../access/method-rules.ts";
import type { Serving } from "../requests/serving.ts";
import { nodeMethods } from "./node-service.ts";
import { tsoMethods } from "./tso-service.ts";

/**
 * Creates the methods of all the oracle's services. Real and simulated servers share this list, so
 * that a client can make the same calls on each.
 * @param startedAtMs the value of `Date.now()` from which `Status` counts the uptime
 */
export function createOracleMethods(
  serving: Serving,
  startedAtMs = Date.now(),
): readonly RuledUnaryMethod[] {
  return [...tsoMethods(serving), ...nodeMethods(serving, { version: VERSION, startedAtMs })];
}
