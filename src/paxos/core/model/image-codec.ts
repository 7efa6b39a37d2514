/**
 * The encoding of the image. Every frame of the log on disk contains a complete image, so the
 * newest valid frame is enough to recover everything except the entries.
 */
import {
  type Codec,
  createCodec,
  packedOnce,
  record,
  type Shape,
  whole,
} from "../../../lib/base/encoding/shape.ts";
import { ballotShape } from "./ballot.ts";
import { configurationShape, slotShape } from "./configuration.ts";
import { chainShape } from "./entry.ts";
import type { Image } from "./image.ts";

/** A value of `Image.cut`. */
export const cutShape: Shape<number> = whole(0xffff_ffff);

/**
 * Validates each field in isolation. When the storage is opened, it verifies that the fields are
 * consistent with each other and with the entries.
 */
export const imageShape: Shape<Image> = record<Image>({
  promised: ballotShape,
  accepted: ballotShape,
  last: slotShape,
  lastOrigin: ballotShape,
  lastChain: chainShape,
  decidedThrough: slotShape,
  configuration: packedOnce(configurationShape),
  cut: cutShape,
  compactedThrough: slotShape,
  compactedOrigin: ballotShape,
  compactedChain: chainShape,
});

/** The versioned codec of an image. A decoded image shares no memory with its bytes. */
export const imageCodec: Codec<Image> = createCodec("an image", 1, imageShape);
