/** The wording that the reports of `export` and `import` share. */
import type { StateLocation } from "../../recovery/state/location.ts";

/** Returns the path of the directory, or the name of the store. */
export function describeLocation(location: StateLocation): string {
  return "directory" in location ? location.directory : location.store.name;
}
