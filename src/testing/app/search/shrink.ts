/** Lists the simpler variants of a failing case, which fast-check tries in order. */
import type { Case, Choice } from "./case.ts";
import type { Inputs } from "./inputs.ts";

export interface Variant {
  readonly simpler: Case;
  /** The position of the edit that gave this variant. */
  readonly edit: number;
}

/**
 * @param firstEdit the position of the last edit that kept the failure. The earlier ones have just
 * been tried, so they come last. Otherwise, each success would repeat all of them.
 */
export function* shrinkCase(failed: Case, firstEdit: number, inputs: Inputs): Generator<Variant> {
  const edits = [...listEdits(failed, inputs).entries()];
  for (const [edit, apply] of [...edits.slice(firstEdit), ...edits.slice(0, firstEdit)]) {
    for (const simpler of apply()) yield { simpler, edit };
  }
}

/** An edit returns its variants only on demand, because most of them are never tried. */
type Edit = () => Iterable<Case>;

function listEdits(failed: Case, inputs: Inputs): Edit[] {
  const { choices, captureAt } = failed;
  const edits: Edit[] = [];
  for (let size = choices.length >> 1; size > 0; size >>= 1) {
    for (let from = 0; from + size <= choices.length; from += Math.ceil(size / 2)) {
      edits.push(() => [removeChoices(failed, from, size)]);
    }
  }
  for (const [index, { input, jump }] of choices.entries()) {
    const replace = (choice: Choice): Case => ({ captureAt, choices: choices.with(index, choice) });
    edits.push(() => (jump === undefined ? [] : [replace({ input, jump: undefined })]));
    edits.push(() => inputs.shrink(input).map((simpler) => replace({ input: simpler, jump })));
  }
  edits.push(() => Array.from({ length: captureAt }, (_, at) => ({ choices, captureAt: at })));
  return edits;
}

/** The next command inherits a removed jump, because the failure may need only the jump. */
function removeChoices({ choices, captureAt }: Case, from: number, size: number): Case {
  const kept = choices.toSpliced(from, size);
  const next = kept[from];
  if (next !== undefined) {
    const jump = choices.slice(from, from + size + 1).findLast((each) => each.jump)?.jump;
    kept[from] = { input: next.input, jump };
  }
  return { choices: kept, captureAt: Math.max(Math.min(captureAt, from), captureAt - size) };
}
