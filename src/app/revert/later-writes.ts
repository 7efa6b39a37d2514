/**
 * Decides from the changes after a command which of its rows can be put back. Values cannot decide
 * that, because a later command can return a row to any earlier value.
 */
import { digestRow, type Replacement } from "../../machine/built-ins/repair.ts";
import { type CommandItem, decodeTouched } from "../../machine/feed.ts";
import { identifyRow } from "../../machine/tables/keys.ts";
import type { Pace } from "../calls/reads.ts";

/** `pending` means that the command's write is the last one in effect. */
export type RowStatus = "pending" | "already-restored" | "changed";

/** A change that gave a row another status. */
interface Transition {
  readonly position: number;
  readonly status: RowStatus;
  readonly previous: Transition | undefined;
}

/** The number of writes of an unchanged value after which a row remains a conflict. */
const REWRITES_MAX = 1_000;

export class LaterWrites {
  readonly #position: number;
  readonly #undos: ReadonlyMap<string, Replacement>;
  /** The last transition of each row that has had one. */
  readonly #transitions = new Map<string, Transition>();
  /**
   * The changes that wrote a row without changing its value. Their reverts do not write that row,
   * so no transition shows whether they are still in effect.
   */
  readonly #rewrites = new Map<string, readonly number[]>();
  /** The positions of the reverts of each change. */
  readonly #reverts = new Map<number, number[]>();

  /**
   * @param position the position of the command in the feed
   * @param undos the rows that it changed, by `identifyRow`
   */
  constructor(position: number, undos: ReadonlyMap<string, Replacement>) {
    this.#position = position;
    this.#undos = undos;
  }

  /** Adds the next change. */
  async add(position: number, item: CommandItem, pace: Pace): Promise<void> {
    const { reverts } = item;
    if (reverts !== undefined) {
      const known = this.#reverts.get(reverts.position) ?? [];
      known.push(position);
      this.#reverts.set(reverts.position, known);
    }
    for (const { table, key, row } of decodeTouched(item)) {
      const id = identifyRow(table, key);
      if (this.#undos.has(id)) this.#addWrite(id, row, position, reverts?.position);
      await pace();
    }
  }

  findStatus({ table, key }: Replacement): RowStatus {
    const id = identifyRow(table, key);
    const status = statusOf(this.#transitions.get(id));
    const isRewritten = this.#rewrites.get(id)?.some((position) => !this.isReverted(position));
    return status === "pending" && isRewritten ? "changed" : status;
  }

  /** Whether a change has a revert that was not reverted in turn. */
  isReverted(position: number): boolean {
    return this.listReverts(position).length > 0;
  }

  /** Returns the positions of a change's reverts, except those that were reverted in turn. */
  listReverts(position: number): readonly number[] {
    return this.#reverts.get(position)?.filter((revert) => !this.isReverted(revert)) ?? [];
  }

  #addWrite(id: string, row: string | undefined, position: number, reverts?: number): void {
    const previous = this.#transitions.get(id);
    const become = (status: RowStatus): void => {
      this.#transitions.set(id, { position, status, previous });
    };
    if (reverts === this.#position) return become("already-restored");
    const undone = reverts === undefined ? undefined : findTransition(previous, reverts);
    if (undone !== undefined) return become(statusOf(undone.previous));
    if (statusOf(previous) !== "pending") return;
    const rewrites = this.#rewrites.get(id) ?? [];
    const isSame = digestRow(row) === this.#undos.get(id)?.expected;
    if (isSame && rewrites.length < REWRITES_MAX) this.#rewrites.set(id, [...rewrites, position]);
    else become("changed");
  }
}

function statusOf(transition: Transition | undefined): RowStatus {
  return transition?.status ?? "pending";
}

function findTransition(last: Transition | undefined, position: number): Transition | undefined {
  let found = last;
  while (found !== undefined && found.position !== position) found = found.previous;
  return found;
}
