/** Runs `tsoracle init --cluster`, as an operator does once before the first start of a cluster. */
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";

/** @param directory the data directory of the node with the lowest ID */
export function initCluster(directory: string): void {
  const bin = new URL("bin/tsoracle.js", import.meta.resolve("tsoracle/package.json"));
  const args = ["init", "--cluster", "--data-dir", directory];
  execFileSync(process.execPath, [fileURLToPath(bin), ...args]);
}
