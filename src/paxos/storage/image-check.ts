/** The check of a stored image that needs no entries. Both disk engines run it when they open. */
import { compareBallots, sameBallot } from "../core/model/ballot.ts";
import type { Image } from "../core/model/image.ts";

/** Returns a message if the fields of an image contradict each other. */
export function findContradiction(image: Image): string | undefined {
  const { compactedThrough, decidedThrough, last } = image;
  if (decidedThrough > last) {
    return `entry ${decidedThrough} is decided, but the log ends at ${last}`;
  }
  if (compactedThrough > decidedThrough) {
    return `entry ${compactedThrough} is compacted, but the last decided entry is ${decidedThrough}`;
  }
  if (compareBallots(image.accepted, image.promised) > 0) {
    return "the accepted ballot is above the promised ballot";
  }
  const isSameEntry =
    image.compactedChain === image.lastChain && sameBallot(image.compactedOrigin, image.lastOrigin);
  if (compactedThrough === last && !isSameEntry) {
    return `entry ${last} is both compacted and last, but with different origins or checksums`;
  }
  return undefined;
}
