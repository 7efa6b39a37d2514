/** The set-up before a first start, for tests that are about something else. */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { NEW_CLUSTER } from "../../src/lib/disk/foreign-files.ts";

/** Leaves the permit of `tsoracle init --cluster`, without the cost of a process. */
export function permitCluster(directory: string): void {
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, NEW_CLUSTER), "");
}

/** Whether a start in this directory would be its first. */
export function isEmpty(directory: string): boolean {
  return !existsSync(directory) || readdirSync(directory).length === 0;
}
