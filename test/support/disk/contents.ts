import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** Returns the bytes of every file below a directory, by path, to show that nothing has changed. */
export function contentsOf(directory: string): Readonly<Record<string, string>> {
  const entries = readdirSync(directory, { recursive: true, withFileTypes: true });
  return Object.fromEntries(
    entries
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => join(parentPath, name))
      .map((path) => [path, readFileSync(path).toString("base64")]),
  );
}
