/** Joins the chains of an archive into the history of each machine, with its gaps and restores. */
import { join } from "node:path";
import type { Base } from "../../app/archive/files/bases.ts";
import { decodeSegment, type Segment } from "../../app/archive/files/segments.ts";
import { type Chain, openBaseChain, readChain } from "../../app/archive/reading/chain.ts";
import { isError, OracleError } from "../../lib/base/errors.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { storageError } from "../../lib/disk/storage-error.ts";
import type { CommandItem, Cursor } from "../../machine/feed.ts";
import { type Contents, isPruned } from "./input.ts";

export type HistoryEvent =
  | { readonly type: "command"; readonly cursor: Cursor; readonly item: CommandItem }
  | { readonly type: "migration"; readonly cursor: Cursor; readonly version: number }
  /** The changes after `after` and through `cursor` are not in the archive. */
  | { readonly type: "gap"; readonly cursor: Cursor; readonly after: Cursor }
  /** The history continues from `cursor`, which does not follow the preceding change. */
  | { readonly type: "restore"; readonly cursor: Cursor }
  /** A base whose rows do not follow from the preceding commands. */
  | { readonly type: "base"; readonly cursor: Cursor; readonly base: Base };

/** Is told why a part of the history is left out. */
export interface Losses {
  onDamage(problem: string): void;
  onPruned(base: Base): void;
}

export function listMachines({ bases, segments }: Contents): readonly string[] {
  const listed = bases.flatMap(({ machines }) => machines.map(({ name }) => name));
  return [...new Set(bases.length > 0 ? listed : segments.keys())].sort();
}

export class ArchiveHistory {
  readonly #root: string;
  readonly #machine: string;
  readonly #losses: Losses;
  /** The end of the history so far. */
  #last: { readonly seed: number; readonly cursor: Cursor } | undefined;
  #needsBase = true;

  constructor(root: string, machine: string, losses: Losses) {
    this.#root = root;
    this.#machine = machine;
    this.#losses = losses;
  }

  /** Yields each change once. After damage, it continues with the next base or segment. */
  async *read({ bases, segments }: Contents): AsyncGenerator<HistoryEvent> {
    for (const base of bases) {
      const listed = base.machines.find(({ name }) => name === this.#machine);
      if (listed === undefined) continue;
      try {
        yield* this.#follow(openBaseChain(nodeDisk, this.#root, listed), base);
      } catch (error) {
        reportLoss(this.#root, error, base, this.#losses);
      }
    }
    if (bases.length > 0) return;
    for (const segment of segments.get(this.#machine) ?? []) {
      try {
        const chain = await this.#openSegment(segment);
        if (chain !== undefined) yield* this.#follow(chain);
      } catch (error) {
        reportLoss(this.#root, error, undefined, this.#losses);
      }
    }
  }

  /** Without a backup, only a segment's first record tells where it begins. */
  async #openSegment(segment: Segment): Promise<Chain | undefined> {
    const [first] = decodeSegment(segment.path, await nodeDisk.read(segment.path)).records;
    if (first === undefined) return undefined;
    const directory = join(this.#root, this.#machine);
    return { disk: nodeDisk, directory, segments: [segment], seed: first.seed, from: first.after };
  }

  async *#follow(chain: Chain, base?: Base): AsyncGenerator<HistoryEvent> {
    const { seed, from } = chain;
    const last = this.#last;
    let listedThrough = from.position;
    if (last?.seed === seed && (await overlaps(chain, last.cursor))) {
      listedThrough = last.cursor.position;
    } else {
      if (last?.seed === seed && from.position > last.cursor.position) {
        yield { type: "gap", cursor: from, after: last.cursor };
      } else if (last !== undefined) {
        yield { type: "restore", cursor: from };
      }
      this.#last = { seed, cursor: from };
      this.#needsBase = true;
    }
    if (base !== undefined && this.#needsBase) {
      this.#needsBase = false;
      yield { type: "base", cursor: from, base };
    }
    for await (const { cursor, item } of readChain(chain)) {
      if (cursor.position <= listedThrough) continue;
      this.#last = { seed, cursor };
      this.#needsBase ||= item.type === "migration";
      yield item.type === "command" ? { type: "command", cursor, item } : { ...item, cursor };
    }
  }
}

/** Whether the chain begins at or before `last`, in the same history. */
async function overlaps(chain: Chain, last: Cursor): Promise<boolean> {
  if (chain.from.position > last.position) return false;
  if (chain.from.position === last.position) return chain.from.hash === last.hash;
  for await (const { cursor } of readChain(chain)) {
    if (cursor.position === last.position) return cursor.hash === last.hash;
  }
  // A segment can repeat a part of an earlier one, but a base reaches the end of its predecessor.
  return chain.through === undefined;
}

/** Reports a failure to read a base or a segment, and rethrows any other error. */
export function reportLoss(
  root: string,
  error: unknown,
  base: Base | undefined,
  losses: Losses,
): void {
  const isFileError = isError(error) && "syscall" in error;
  if (!(error instanceof OracleError) && !isFileError) throw error;
  if (base !== undefined && isPruned(root, base)) losses.onPruned(base);
  else losses.onDamage(storageError(root, error).detail);
}
