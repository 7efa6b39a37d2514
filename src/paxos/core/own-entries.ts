/** The entries that a leader appends under its own ballot. */
import { slot } from "../../lib/base/ids.ts";
import { InvariantViolation } from "../../lib/base/invariant.ts";
import { createEntry, type Entry, type EntryKind } from "./model/entry.ts";
import type { Leader } from "./role-state.ts";
import type { ReplicaState } from "./state.ts";

const NOTHING = new Uint8Array();

/** Appends the first entry of this leadership. Its origin carries the new epoch to every node. */
export function appendStart(replica: ReplicaState, role: Leader): void {
  role.startSlot = appendOwn(replica, role, "start", NOTHING).slot;
}

/** A3. Appends an entry under this leader's ballot. */
export function appendOwn(
  replica: ReplicaState,
  role: Leader,
  kind: EntryKind,
  payload: Uint8Array,
): Entry {
  if (replica.pendingConfig !== undefined) {
    throw new InvariantViolation("nothing follows an undecided configuration (M3)", {
      at: replica.pendingConfig,
    });
  }
  const { log } = replica;
  const entry = createEntry({
    slot: slot(log.last + 1),
    origin: role.ballot,
    kind,
    payload,
    previousChain: log.lastChain,
  });
  replica.append(entry);
  role.undecidedBytes += entry.record.length;
  return entry;
}
