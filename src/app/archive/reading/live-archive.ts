/** Keeps a restore from replacing a cluster that is still running. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { OracleError } from "../../../lib/base/errors.ts";
import { isLocked } from "../../../lib/disk/lock.ts";
import { BASES_FOLDER } from "../files/bases.ts";

/**
 * @param drill the option with which the user asks for a drill
 * @throws OracleError TSO_LOCKED if a node on this machine is writing one of the archives
 */
export async function refuseLiveArchives(roots: readonly string[], drill: string): Promise<void> {
  for (const root of roots) {
    const bases = join(root, BASES_FOLDER);
    if (!existsSync(bases) || !(await isLocked(bases))) continue;
    const detail = `a running node writes the archive ${root}, so two clusters would issue the same numbers. Stop its cluster permanently, or for a test, add ${drill}`;
    throw new OracleError("TSO_LOCKED", detail);
  }
}
