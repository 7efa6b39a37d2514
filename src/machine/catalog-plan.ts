/** Decides the next change of a catalog: what to add, what to drop, and one step of the builds. */
import { isDeepStrictEqual } from "node:util";
import { OracleError } from "../base/errors.ts";
import type { Catalog, IndexBuild, IndexSpec, StoredIndex } from "./catalog.ts";
import { addToIndex, checkIndexable, decodeRow, listUnbuilt } from "./indexes.ts";
import type { Position } from "./keys.ts";
import type { Quota } from "./quota.ts";
import { Rows, type RowsByTable } from "./rows.ts";
import type { MachineState } from "./state.ts";
import { encodeValue } from "./values.ts";

/** The indexes and the feed retention that one member declares. */
export interface Declared {
  readonly indexes: readonly IndexSpec[];
  /** 0 without a feed. */
  readonly retentionBytes: number;
}

export interface CatalogParts {
  /** One for each member. It is undefined if the member has not reported yet. */
  readonly members: readonly (Declared | undefined)[];
  readonly quota: Quota;
  readonly createSeed: () => number;
}

/** The work of one step, in bytes of rows. Each row counts `ROW_COST` more than its length. */
const STEP_COST = 256 * 1024;
const ROW_COST = 512;

/**
 * Something is added as soon as one member declares it, and dropped once no member does. Returns
 * undefined if nothing changes.
 */
export function planCatalog(
  { catalog, tables }: Readonly<MachineState>,
  { members, quota, createSeed }: CatalogParts,
): Catalog | undefined {
  const current = { indexes: catalog.indexes, retentionBytes: catalog.feed?.retentionBytes ?? 0 };
  const declared = members.map((each) => each ?? current);
  const wanted = new Map(declared.flatMap(({ indexes }) => indexes.map((each) => [each.id, each])));
  const kept = catalog.indexes.filter(({ id }) => wanted.delete(id));
  const added = [...wanted.values()].map((each) => ({ ...each, build: {} }));
  const step = { tables, quota, cost: 0 };
  const indexes = [...kept, ...added].map((index) => {
    const build = index.build && step.cost < STEP_COST ? advanceBuild(index, step) : index.build;
    return isDeepStrictEqual(build, index.build) ? index : { ...index, build };
  });
  const longest = Math.max(...declared.map((each) => each.retentionBytes));
  const fits = quota(longest - current.retentionBytes) === undefined;
  const retentionBytes = fits ? longest : current.retentionBytes;
  if (isDeepStrictEqual({ indexes, retentionBytes }, current)) return undefined;
  if (retentionBytes === 0) return { indexes };
  return { indexes, feed: { seed: catalog.feed?.seed ?? createSeed(), retentionBytes } };
}

/** Tries a step on a copy. A step that fails uses no budget, so that it blocks no other build. */
function advanceBuild(
  index: StoredIndex,
  step: { readonly tables: RowsByTable; readonly quota: Quota; cost: number },
): IndexBuild | undefined {
  const before = step.tables.get(index.id) ?? new Rows();
  const entries = before.clone();
  let { cost } = step;
  let through: Position | undefined;
  try {
    for (const [key, stored] of listUnbuilt(index, step.tables.get(index.table) ?? new Rows())) {
      const row = decodeRow(stored);
      checkIndexable(index, entries, key, row);
      addToIndex(index, entries, key, row);
      cost += ROW_COST + stored.length;
      if (cost < STEP_COST) continue;
      through = key;
      break;
    }
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    // Problems appear in logs and on the status page, which must not show the contents of rows.
    const problem =
      error.refusal === undefined
        ? error.detail
        : `two rows have the same ${index.fields.join(", ")}`;
    return { ...index.build, problem: `${problem}. Correct the rows with a command` };
  }
  if (step.quota(entries.bytes - before.bytes) !== undefined)
    return { ...index.build, problem: "the state has reached maxStateBytes" };
  step.cost = cost;
  return through === undefined
    ? undefined
    : { through: new Uint8Array(encodeValue("a key", through)) };
}
