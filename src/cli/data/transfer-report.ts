/** The wording that the reports of `export`, `import` and `backup` share. */
import type { StateLocation } from "../../recovery/state/location.ts";

/** Returns the path of the directory, or the name of the store. */
export function describeLocation(location: StateLocation): string {
  return "directory" in location ? location.directory : location.store.name;
}

/** Returns a warning that names the channels that a file omits, if there are any. */
export function describeLeftOut(channels: readonly string[]): readonly string[] {
  if (channels.length === 0) return [];
  return [`warning: the file contains only the oracle, and leaves out ${channels.join(", ")}`];
}
