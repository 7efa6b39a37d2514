/** Programs of Debian's package `prometheus`. */
import { spawnSync } from "node:child_process";

/** @returns what promtool objects to, with its output; nothing if all is well. */
export function promtool(args: readonly string[], input = ""): string {
  const { status, stdout, stderr } = spawnSync("promtool", args, { input, encoding: "utf8" });
  return status === 0 ? "" : `promtool ended with ${status}\n${stdout}${stderr}`;
}
