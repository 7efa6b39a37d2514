/** Plans the rounds with which a leader stores losses, and accepts them. The functions are pure. */
import { type BookkeepingWrite, createBookkeepingRound } from "../../machine/bookkeeping-round.ts";
import {
  type IssuedSequence,
  isOpen,
  isStoredIn,
  type Loss,
  type LossFacts,
  listStoredLosses,
  listUnpassed,
  lossCodec,
} from "../../machine/losses.ts";
import { createOriginRow, type Origin, originRowCodec } from "../../machine/origins.ts";
import type { Round, SequenceEffect } from "../../machine/round.ts";
import { LOSSES_TABLE, ORIGINS_TABLE } from "../../machine/tables/catalog.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";

export interface LossSituation extends LossFacts {
  readonly open: readonly Loss[];
  /** Whether to give up the open losses, all of which every machine has stored. */
  readonly accepts: boolean;
}

type Machine = Pick<DefinedMachine, "name" | "state">;

/**
 * Returns the next round of one machine, if it needs one. Every machine with a feed stores the
 * losses, so that retiring one loses nothing. The first machine to accept them raises the sequences
 * in the same round. The others then copy the acceptance, which their consumers need.
 */
export function planLossRound(machine: Machine, situation: LossSituation): Round | undefined {
  const { state } = machine;
  const { clusterId, origins, open, accepts } = situation;
  if (state.catalog.feed === undefined) return undefined;
  const added = open.filter((loss) => !isStoredIn(state, loss));
  const closed = listStoredLosses(state).filter((loss) => accepts || !isOpen(loss, situation));
  if (added.length + closed.length === 0) return undefined;

  const acceptances = accepts
    ? [createAcceptance(situation)]
    : origins.filter(({ parentId }) => closed.length > 0 && parentId === clusterId);
  const round = createBookkeepingRound(clusterId, state.revision, [
    ...added.map((loss) => ({ table: LOSSES_TABLE, key: loss.id, row: lossCodec.encode(loss) })),
    ...closed.map((loss) => ({ table: LOSSES_TABLE, key: loss.id, row: undefined })),
    ...acceptances.flatMap((origin) => addOrigin(machine, origin) ?? []),
  ]);
  return accepts ? { ...round, sequences: raiseSequences(situation) } : round;
}

/** Returns the highest state in any loss of each sequence that the cluster has not passed. */
export function listHighest(losses: readonly Loss[], facts: LossFacts): readonly IssuedSequence[] {
  const highest = new Map<string, IssuedSequence>();
  for (const each of losses.flatMap(({ sequences }) => listUnpassed(sequences, facts))) {
    if (each.next > (highest.get(each.key)?.next ?? 0n)) highest.set(each.key, each);
  }
  return [...highest.values()];
}

function createAcceptance({ clusterId, origins, open }: LossSituation): Omit<Origin, "from"> {
  // The lost history may have had acceptances too, whose IDs must not be used again.
  const used = new Set([
    ...origins.map((origin) => origin.clusterId),
    ...open.flatMap(({ originIds }) => originIds),
  ]);
  let serial = 1;
  while (used.has(`${clusterId}/${serial}`)) serial += 1;
  const ends = new Map(open.map(({ end }) => [JSON.stringify(end), end]));
  return { clusterId: `${clusterId}/${serial}`, parentId: clusterId, seen: [...ends.values()] };
}

function addOrigin(
  { name, state }: Machine,
  origin: Omit<Origin, "from">,
): BookkeepingWrite | undefined {
  const key = origin.clusterId;
  if (state.tables.get(ORIGINS_TABLE)?.get(key) !== undefined) return undefined;
  const row = createOriginRow(origin, name, state);
  return row && { table: ORIGINS_TABLE, key, row: originRowCodec.encode(row) };
}

function raiseSequences(situation: LossSituation): readonly SequenceEffect[] {
  return listHighest(situation.open, situation).map(({ key, first, next }) => {
    const before = situation.oracle.sequence(key);
    return { key, before, after: { first: before?.first ?? first, next } };
  });
}
