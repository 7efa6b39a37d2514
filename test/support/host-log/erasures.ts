/** What another writer does to its own entries on a shared log. */
import { decodeSnapshot } from "../../../src/backends/host-log/snapshot-format.ts";
import type { Host, Hosts } from "./hosts.ts";
import type { LossyLog } from "./lossy-log.ts";

export const ERASURES = ["edit", "deletion"] as const;

export function erase(log: LossyLog, position: number, how: (typeof ERASURES)[number]): void {
  const replacement = how === "edit" ? [{ position, bytes: Buffer.from("erased") }] : [];
  log.entries = log.entries.flatMap((entry) => (entry.position === position ? replacement : entry));
}

/**
 * Saves a snapshot while an event follows each record, so that its own entry is usually an event.
 * @returns the position of the snapshot
 */
export async function saveAtEvent(hosts: Hosts, log: Host["log"]): Promise<number> {
  const { backend } = hosts;
  const { append } = backend;
  backend.append = async (bytes) => {
    const [position] = await Promise.all([append(bytes), append(Buffer.from("event"))]);
    return position;
  };
  const snapshot = await log.backup();
  backend.append = append;
  const { position } = decodeSnapshot(snapshot).progress;
  await backend.saveSnapshot(position, snapshot);
  return position;
}
