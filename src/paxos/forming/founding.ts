/**
 * How far a disk has come towards belonging to a cluster (rule I7). It only goes forward: a pledge
 * is never changed, and a formed disk stays formed.
 */
import { record, type Shape, union } from "../../base/encoding/shape.ts";
import { type Charter, charterShape } from "./charter.ts";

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
