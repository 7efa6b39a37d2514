/** The file of `seq init --from`, `import --sequences` and `recover --sequences`. */

import type { SequenceLine } from "../../recovery/lists/lines.ts";
import { readInput } from "../io/input-files.ts";

/** A million of the longest keys of the default limit, in bytes. */
const FILE_MAX = 256 * 1024 * 1024;

export interface NamedLines {
  /** Of the file, for errors. */
  readonly name: string;
  readonly sequences: readonly SequenceLine[];
}

/**
 * Reads the file, or standard input for `-`. Prints how it was read, and warnings about doubtful
 * lines, on stderr.
 * @throws CliError for wrong usage, naming the line.
 */
export async function readSequenceFile(path: string): Promise<NamedLines> {
  const name = path === "-" ? "standard input" : path;
  const { readSequenceLines } = await import("../../recovery/lists/reader.ts"); // loads the CSV library
  const { sequences, layout, warnings } = readSequenceLines(name, await readInput(path, FILE_MAX));
  if (layout !== undefined) process.stderr.write(`${layout}\n`);
  for (const warning of warnings) process.stderr.write(`warning: ${warning}\n`);
  return { name, sequences };
}
