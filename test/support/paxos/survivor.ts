/** The disk of node 1, the only one left of three. */
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { slot } from "../../../src/lib/base/ids.ts";
import type { Disk } from "../../../src/lib/disk/disk.ts";
import type { Ballot } from "../../../src/paxos/core/model/ballot.ts";
import {
  type Configuration,
  configurationCodec,
} from "../../../src/paxos/core/model/configuration.ts";
import { createEntry, type Entry } from "../../../src/paxos/core/model/entry.ts";
import type { Charter } from "../../../src/paxos/forming/charter.ts";
import type { LogStorage } from "../../../src/paxos/storage/log-storage.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";

export const SURVIVOR = 1 as NodeId;
export const ORIGIN: Ballot = { round: 7, prio: 0, node: 2 as NodeId };
export const SNAPSHOT = "5".repeat(32);

export interface Survivor {
  readonly charter: Charter;
  readonly configuration: Configuration;
  /** All entries of the log, including compacted ones. */
  readonly entries: readonly Entry[];
}

export interface SurvivorOptions {
  readonly commands: readonly Uint8Array[];
  /**
   * The number of final entries that this node does not know to be decided.
   * @defaultValue 0
   */
  readonly undecided?: number;
  /**
   * Whether the log ends with an undecided entry that adds a member.
   * @defaultValue false
   */
  readonly isGrowing?: boolean;
  /**
   * The addresses of the three nodes.
   * @defaultValue placeholders on loopback
   */
  readonly addresses?: readonly string[];
  /** A snapshot through the given slot. The log begins after that slot. */
  readonly snapshot?: { readonly through: number; readonly bytes: Uint8Array };
}

/** Writes the survivor's log to a wal in `/data`. */
export async function survivorOn(disk: Disk, options: SurvivorOptions): Promise<Survivor> {
  return writeSurvivor(
    await openWal({ directory: "/data", node: SURVIVOR, disk, segmentBytes: 4_096 }),
    options,
  );
}

/** Writes the log to a new storage, and closes that. */
export async function writeSurvivor(
  storage: LogStorage,
  { commands, undecided = 0, isGrowing = false, addresses, snapshot }: SurvivorOptions,
): Promise<Survivor> {
  const founders = [1, 2, 3].map((id) => ({
    id: id as NodeId,
    storageId: id === SURVIVOR ? storage.storageId : `${id}`.repeat(32),
    address: addresses?.[id - 1] ?? `127.0.0.1:${id}`,
  }));
  const charter = { clusterId: "c".repeat(32), founders };
  await storage.found({ type: "formed", charter }, SURVIVOR);
  const { image } = storage.recovered();
  const entries = [...(await storage.read({ after: slot(0), through: slot(1), maxBytes: 1 }))];
  const add = (kind: "app" | "config", payload: Uint8Array): void => {
    const at = slot(entries.length + 1);
    const previousChain = entries.at(-1)?.chain ?? 0;
    entries.push(createEntry({ slot: at, origin: ORIGIN, kind, payload, previousChain }));
  };
  for (const command of commands) add("app", command);
  const { configuration } = image;
  const comes = { id: 4 as NodeId, storageId: "4".repeat(32), role: "learner", prio: 0 } as const;
  const next: Configuration = {
    version: 2,
    slot: slot(entries.length + 1),
    members: [...configuration.members, { ...comes, address: "127.0.0.1:4" }],
    nextNodeId: 5 as NodeId,
  };
  if (isGrowing) add("config", configurationCodec.encode(next));
  const last = entries.at(-1);
  if (last === undefined) throw new Error("a log begins with an entry");
  const decidedThrough = slot(last.slot - undecided - (isGrowing ? 1 : 0));
  const whole = {
    ...image,
    promised: ORIGIN,
    accepted: ORIGIN,
    decidedThrough,
    last: last.slot,
    lastOrigin: last.origin,
    lastChain: last.chain,
  };
  await storage.write({
    seq: 1,
    image: whole,
    ops: [{ type: "append", entries: entries.slice(1) }],
  });
  if (snapshot !== undefined) await compact(storage, { entries, image: whole, snapshot });
  await storage.close();
  return { charter, configuration, entries };
}

async function compact(
  storage: LogStorage,
  {
    entries,
    image,
    snapshot: { through, bytes },
  }: {
    readonly entries: readonly Entry[];
    readonly image: ReturnType<LogStorage["recovered"]>["image"];
    readonly snapshot: NonNullable<SurvivorOptions["snapshot"]>;
  },
): Promise<void> {
  const end = entries[through - 1];
  if (end === undefined) throw new Error(`there is no entry ${through}`);
  const { slot: at, origin, chain } = end;
  const sink = await storage.stageSnapshot(SNAPSHOT);
  await sink.write(bytes);
  await sink.finish({ slot: at, origin, chain, configuration: image.configuration });
  const compacted = { compactedThrough: at, compactedOrigin: origin, compactedChain: chain };
  await storage.write({ seq: 2, image: { ...image, ...compacted }, ops: [] });
}
