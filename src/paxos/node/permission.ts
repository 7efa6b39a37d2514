/** Decides whether a starting node may found a cluster, and words what it lacks (rule I7.9). */
import { createUsedError, formatName, NoData } from "../../lib/base/first-start.ts";
import { slot } from "../../lib/base/ids.ts";
import { nameOption } from "../../lib/base/option-names.ts";
import type { LogStorage } from "../storage/log-storage.ts";
import type { ResolvedNodeOptions } from "./options.ts";

const READ_BYTES = 64 * 1024;

/**
 * Returns whether the node has the permission now. A node that waits may receive a permit later.
 * @throws OracleError TSO_INVALID_OPTION if `init` is set although the disk has been used, or if
 * the node has no data, no permission, and neither peers to wait for nor a cluster to join
 */
export async function checkPermission(options: ResolvedNodeOptions): Promise<boolean> {
  const { storage, peers, join, init = false } = options;
  const { permit } = storage;
  if (storage.founding.type !== "unformed") {
    if (init && (await hasCommands(storage))) throw createUsedError(nameLocation(storage), "init");
    await permit?.revoke(); // A crash may have interrupted the removal.
    return false;
  }
  await permit?.announce(findObstacle(options));
  const isPermitted = init || (await permit?.isGiven()) === true;
  if (!isPermitted && peers.length === 1 && join === undefined) {
    throw new NoData("TSO_INVALID_OPTION", describeMissingPermission(options));
  }
  return isPermitted;
}

/** Whether this node is the one that creates the charter (rule I7.3). */
export function isFirstFounder({ storage, peers }: ResolvedNodeOptions): boolean {
  return peers[0]?.id === storage.node;
}

/** A wrong path and a first start look the same to the node, so the message names both. */
export function describeMissingPermission(options: ResolvedNodeOptions): string {
  const { storage, foundingObstacle } = options;
  if (foundingObstacle !== undefined) {
    return `this node waits to join a cluster, and will not found one: ${nameLocation(storage)} has no data, but ${foundingObstacle}`;
  }
  const obstacle = findObstacle(options);
  if (obstacle !== undefined) {
    return `${nameLocation(storage)} has no data: check the path, the volume and the other nodes. This node cannot found a new cluster, because ${obstacle}`;
  }
  return storage.permit?.advice ?? "the volume has no data. For a new cluster, pass init: true";
}

/** Returns why this node cannot found a cluster even with the permission, if so. */
export function findObstacle(options: ResolvedNodeOptions): string | undefined {
  const { peers, storage, foundingObstacle } = options;
  if (foundingObstacle !== undefined) return foundingObstacle;
  const [first] = peers;
  if (first === undefined) return `it was started without ${nameOption("--peers")}`;
  if (isFirstFounder(options)) return undefined;
  return `it is node ${storage.node}, and only the node with the lowest ID does that. For a new cluster, whose sequences start at 0, run \`tsoracle init --cluster\` for node ${first.id} at ${first.address}`;
}

function nameLocation({ permit }: LogStorage): string {
  return permit === undefined ? "the volume" : formatName(permit.directory);
}

/**
 * Elections add entries too. They do not count, so that a first start can be repeated even if it
 * failed after the node had been elected.
 */
async function hasCommands(storage: LogStorage): Promise<boolean> {
  if (storage.founding.type !== "formed") return false;
  const through = slot(Number.MAX_SAFE_INTEGER);
  let after = slot(0);
  for (;;) {
    const entries = await storage.read({ after, through, maxBytes: READ_BYTES });
    if (entries.some(({ kind }) => kind === "app")) return true;
    const last = entries.at(-1);
    if (last === undefined) return after === 0; // Without its first entry, the log was compacted.
    after = last.slot;
  }
}
