/** The contents of a single server's journal, and how the state is rebuilt from them. */

import {
  createCodec,
  createFormatsCodec,
  list,
  record,
  type Shape,
  union,
  whole,
} from "../../lib/base/encoding/shape.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { BATCH_FORMATS } from "../../lib/base/member-formats.ts";
import type { FrameContent } from "../../lib/disk/frame.ts";
import { batchChangesShape } from "../rules/claims/batch-formats.ts";
import { changeShape, changeShapeOfFormat3, formatOfChanges } from "../rules/codec.ts";
import { encodeBaseOp, encodeChangesOp } from "../rules/fast-change-encoder.ts";
import { type OracleChange, OracleTables } from "../rules/state.ts";

/** Metadata that is repeated in every frame, because older segments are deleted. */
export interface Image {
  /** The number of times this directory has been opened. It is the epoch of the current process. */
  readonly opens: number;
}

type JournalOp =
  | { readonly type: "changes"; readonly changes: readonly OracleChange[] }
  /**
   * One part of a copy of the entire state. Older segments can be deleted once the last part is
   * durable.
   */
  | {
      readonly type: "base";
      readonly part: number;
      readonly last: boolean;
      readonly changes: readonly OracleChange[];
    };

type BaseOp = Extract<JournalOp, { readonly type: "base" }>;

export const imageCodec = createCodec("the journal's image", 1, record<Image>({ opens: whole() }));
const flag = {
  write: (value: boolean) => (value ? 1 : 0),
  read: (raw: unknown) => whole(1).read(raw) === 1,
};
const opOf = (
  inBase: Shape<OracleChange>,
  changes: Shape<readonly OracleChange[]> = list(inBase),
): Shape<JournalOp> =>
  union<JournalOp, "type">("type", {
    changes: [1, record({ changes })],
    base: [2, record({ part: whole(), last: flag, changes: list(inBase) })],
  });
export const opCodec = createFormatsCodec<JournalOp>(
  "a journal entry",
  new Map([
    [1, opOf(changeShape)],
    [3, opOf(changeShapeOfFormat3)],
    ...BATCH_FORMATS.map(
      (format) =>
        [
          format,
          opOf(changeShapeOfFormat3, batchChangesShape(format, changeShapeOfFormat3)),
        ] as const,
    ),
  ]),
  ({ changes }) => formatOfChanges(changes),
);

export function frameOf(image: Image, changes: readonly OracleChange[]) {
  return {
    meta: imageCodec.encode(image),
    ops: changes.length === 0 ? [] : [encodeChanges(changes)],
  };
}

function encodeChanges(changes: readonly OracleChange[]): Uint8Array {
  return formatOfChanges(changes) === 3
    ? encodeChangesOp(changes)
    : opCodec.encode({ type: "changes", changes });
}

export function baseFrameOf(image: Image, base: Omit<BaseOp, "type">) {
  return { meta: imageCodec.encode(image), ops: [encodeBase(base)] };
}

function encodeBase({ part, last, changes }: Omit<BaseOp, "type">): Uint8Array {
  return formatOfChanges(changes) === 3
    ? encodeBaseOp(part, last, changes)
    : opCodec.encode({ type: "base", part, last, changes });
}

/**
 * Rebuilds the state from frames. A base that a crash left incomplete is ignored, because the
 * changes from which it was built are still in the journal.
 */
export class Replay {
  tables = new OracleTables();
  #base: { readonly tables: OracleTables; readonly parts: number } | undefined;

  frame({ ops }: FrameContent): void {
    for (const op of ops) this.#op(opCodec.decode(op));
  }

  #op(op: JournalOp): void {
    if (op.type === "changes") {
      this.#base = undefined;
      for (const change of op.changes) this.tables.change(change);
      return;
    }
    const base = op.part === 0 ? { tables: new OracleTables(), parts: 0 } : this.#base;
    if (base === undefined || base.parts !== op.part) {
      throw new OracleError(
        "TSO_STORAGE",
        `the journal is damaged: expected part ${base?.parts ?? 0} of its base, but found part ${op.part}`,
      );
    }
    for (const change of op.changes) base.tables.change(change);
    this.#base = { tables: base.tables, parts: op.part + 1 };
    if (!op.last) return;
    this.tables = base.tables;
    this.#base = undefined;
  }
}
