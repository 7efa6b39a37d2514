/** The user's cache directory, in which the programs of other systems are built. */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";

export const CACHE = join(
  process.env["XDG_CACHE_HOME"] || join(homedir(), ".cache"),
  "tsoracle-bench",
);

/** Returns a path that is named after the program's source, so that checkouts can share it. */
export function locateBuild(name: string, source: string, files: readonly string[]): string {
  const hash = createHash("sha256");
  for (const file of files) hash.update(readFileSync(join(source, file)));
  return join(CACHE, `${name}-${hash.digest("hex").slice(0, 12)}`);
}

/** Prints why a program is unavailable, and exits with 2. */
export function fail(lines: readonly string[]): never {
  console.error(lines.join("\n"));
  process.exit(2);
}
