/**
 * The progress of a disk towards cluster membership (rule I7). It only moves forward: a pledge
 * never changes, and a formed disk stays formed.
 */
import { record, type Shape, union } from "../../lib/base/encoding/shape.ts";
import { type Charter, charterShape } from "./charter.ts";

/** Whether a disk belongs to no cluster, is pledged to one, or is part of a formed one. */
export type Founding =
  | { readonly type: "unformed" }
  | { readonly type: "pledged"; readonly charter: Charter }
  /** The disk holds the log of that cluster. */
  | { readonly type: "formed"; readonly charter: Charter };

export const foundingShape: Shape<Founding> = union<Founding, "type">("type", {
  unformed: [1, record({})],
  pledged: [2, record({ charter: charterShape })],
  formed: [3, record({ charter: charterShape })],
});
