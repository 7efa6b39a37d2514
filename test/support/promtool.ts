/** Programs of Debian's package `prometheus`. */
import { spawnSync } from "node:child_process";

/** @returns promtool's exit code and output if it fails, or an empty string if it succeeds */
export function promtool(args: readonly string[], input = ""): string {
  const { status, stdout, stderr } = spawnSync("promtool", args, { input, encoding: "utf8" });
  return status === 0 ? "" : `promtool ended with ${status}\n${stdout}${stderr}`;
}
