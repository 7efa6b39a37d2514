/** Finds the results of a retired machine's last calls, which no caller acknowledges any more. */
import { EMPTY_ROUND, type Round } from "../../machine/round.ts";
import { clientIdOf } from "../../machine/sessions/client-sessions.ts";
import type { MachineState } from "../../machine/state.ts";

/** Whether the state has a result, or a part of an unfinished round, which any other round drops. */
export function hasResults({ sessions, clients, staged }: Readonly<MachineState>): boolean {
  const all = [...sessions.values(), ...clients.values()];
  return staged.length > 0 || all.some(({ results }) => results.size > 0);
}

/**
 * Returns the round that drops all results. The sessions of nodes stay, or a delayed call would run
 * again. Those of clients end, so that a client which still waits learns that its result is gone.
 */
export function planDrop({ sessions, clients }: Readonly<MachineState>): Round {
  const batches = Array.from(sessions.values(), ({ id, applied }) => ({
    session: id,
    waitingFrom: applied + 1,
    calls: [],
  }));
  const ended = Array.from(clients.values(), ({ id }) => clientIdOf(id));
  return { ...EMPTY_ROUND, batches, clients: ended.length > 0 ? { opened: [], ended } : undefined };
}
