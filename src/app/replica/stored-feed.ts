/**
 * Opens the feed in a machine's state, whether a release declares it or an archive has asked for
 * it.
 */
import { OracleError } from "../../lib/base/errors.ts";
import type { MachineState } from "../../machine/state.ts";
import { FEED_TABLE } from "../../machine/tables/catalog.ts";
import { NotReady } from "../../machine/tables/indexes.ts";
import type { Rows } from "../../machine/tables/rows.ts";
import { NEEDS_EFFECTS } from "../../machine/tables/scope.ts";

interface Replica {
  readonly name: string;
  readonly state: Readonly<MachineState>;
  readonly hasInputs?: boolean;
}

/** @throws OracleError TSO_NOT_ACTIVE, which may be a `NotReady` */
export function openStoredFeed({ name, state, hasInputs }: Replica): {
  readonly rows: Rows;
  readonly seed: number;
} {
  const rows = state.tables.get(FEED_TABLE);
  const { feed } = state.catalog;
  if (rows !== undefined && feed !== undefined) return { rows, seed: feed.seed };
  if (hasInputs) throw new OracleError("TSO_NOT_ACTIVE", NEEDS_EFFECTS);
  throw new NotReady(
    `the leader has not added the feed of machine ${name} yet. If this persists, see the problems in its status`,
  );
}
