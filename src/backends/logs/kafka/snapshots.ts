/**
 * Keeps each snapshot as the object `POSITION.snapshot`, outside Kafka. In a topic, snapshots would
 * share the log's losses, and could not reveal them.
 */
import { isBytes, kindOf } from "../../../lib/base/encoding/bytes.ts";
import { invalidOption } from "../../../lib/base/errors.ts";
import type { KafkaLogOptions } from "./options.ts";

export type SnapshotStorage = Exclude<KafkaLogOptions["snapshots"], string>;

export function saveSnapshot(
  storage: SnapshotStorage,
  position: number,
  bytes: Uint8Array,
): Promise<unknown> {
  return storage.write(`${position}.snapshot`, bytes);
}

export async function loadSnapshot(storage: SnapshotStorage): Promise<Uint8Array | undefined> {
  const names = (await listNames(storage)).filter((name) => /^\d+\.snapshot$/.test(name));
  const [newest] = names.sort((a, b) => parsePosition(b) - parsePosition(a));
  if (newest === undefined) return undefined;
  const bytes = await storage.read(newest);
  // To the node, `undefined` would mean that the log has never had a snapshot.
  if (isBytes(bytes)) return bytes;
  throw invalidOption(
    `snapshots.read("${newest}") returned ${kindOf(bytes)}, but must return a Uint8Array`,
  );
}

/** Deletes older snapshots, and the temporary files that crashes have left. */
export async function trimSnapshots(storage: SnapshotStorage, before: number): Promise<void> {
  for (const name of await listNames(storage)) {
    if (/^\d+\.snapshot/.test(name) && parsePosition(name) < before) await storage.remove(name);
  }
}

async function listNames(storage: SnapshotStorage): Promise<readonly string[]> {
  const names = await storage.list();
  if (!Array.isArray(names) || !names.every((name) => typeof name === "string")) {
    throw invalidOption(
      `snapshots.list() returned ${kindOf(names)}, but must return an array of strings`,
    );
  }
  const prefixed = names.find((name) => /\/\d+\.snapshot$/.test(name));
  if (prefixed === undefined) return names;
  throw invalidOption(
    `snapshots.list() returned "${prefixed}", but must return only this topic's names, without a prefix`,
  );
}

function parsePosition(name: string): number {
  return Number.parseInt(name, 10);
}
