/** `node.archive`, which appends the feed of one machine, and leaves the backups to the program. */
import { join } from "node:path";
import { isDrill } from "../../../lib/base/drills.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import { guardStorage } from "../../../lib/disk/storage-error.ts";
import { NotReady } from "../../../machine/tables/indexes.ts";
import type { PaxosNode } from "../../../paxos/node/node.ts";
import type { Reads } from "../../calls/reads.ts";
import type { DefinedMachine } from "../../replica/defined-machine.ts";
import type { Backlog } from "./backlog.ts";
import { FeedBuffer } from "./feed-buffer.ts";
import { FeedCopier } from "./feed-copier.ts";
import { SegmentWriter, type SegmentWriterParts } from "./segment-writer.ts";

/** The options of `node.archive`. */
export interface ArchiveOptions {
  /**
   * The archive's directory, which is created if necessary. Each machine has a subdirectory in it.
   */
  readonly directory: string;
  /** Stops archiving, once the changes that this node has applied are durable. */
  readonly signal?: AbortSignal | undefined;
}

export interface ArchiveParts extends SegmentWriterParts {
  readonly machine: DefinedMachine;
  readonly log: Pick<PaxosNode, "status">;
  readonly backlog: Backlog;
  readonly reads: Reads;
  readonly signal: AbortSignal;
  /** The limit for one attempt to reach the leader, in ms. */
  readonly deadlineMs: number;
}

export function writeArchive(root: string, parts: ArchiveParts): Promise<void> {
  const directory = join(root, parts.machine.name);
  return guardStorage(directory, async () => {
    // A node that is still joining does not know yet whether its cluster is a drill.
    if (parts.log.status().clusterId === undefined) await catchUp(parts);
    if (isDrill(parts.log.status().clusterId ?? "")) return skipInDrill(directory, parts);
    const buffer = new FeedBuffer(parts.machine, parts.backlog);
    await continueArchive(directory, buffer, parts).finally(() => buffer.close());
  });
}

async function continueArchive(
  directory: string,
  buffer: FeedBuffer,
  parts: ArchiveParts,
): Promise<void> {
  const writer = await SegmentWriter.open(directory, parts);
  try {
    const end = await writer.findEnd();
    await catchUp(parts);
    await copy(new FeedCopier(buffer, writer, end), writer.directory, parts);
    await writer.check();
  } catch (cause) {
    if (!(cause instanceof OracleError && cause.code === "TSO_CURSOR_LOST")) throw cause;
    const advice = "Archive into a new directory, and then take a new backup";
    throw new OracleError(cause.code, `${cause.detail}. ${advice}`, { cause });
  } finally {
    await writer.close();
  }
}

/** Lasts as long as archiving would, so that a drill can run the unchanged program. */
async function skipInDrill(directory: string, parts: ArchiveParts): Promise<void> {
  const message = `the archive in ${directory} is never written by a drill`;
  parts.logger.warn({ event: "archive-refused" }, message);
  while (!parts.signal.aborted) await waitForChange(parts);
}

async function waitForChange({ reads, signal }: ArchiveParts): Promise<void> {
  await reads.nextChange(signal).catch((error: unknown) => {
    if (error !== signal.reason) throw error;
  });
}

async function copy(copier: FeedCopier, directory: string, parts: ArchiveParts): Promise<void> {
  const { machine, signal, logger } = parts;
  let { migratedAt } = machine.state;
  for (let isLast = false; !isLast; ) {
    isLast = signal.aborted;
    if (!copier.isBehind) {
      await waitForChange(parts);
      continue;
    }
    const hasMigrated = migratedAt !== machine.state.migratedAt;
    migratedAt = machine.state.migratedAt;
    copier.capture();
    await copier.flush();
    if (!hasMigrated) continue;
    logger.warn(
      { event: "archive-needs-backup", machine: machine.name },
      `the archive in ${directory} has passed a migration, so it cannot be applied to earlier backups. Take a new backup`,
    );
  }
}

async function catchUp({ machine, reads, signal, deadlineMs }: ArchiveParts): Promise<void> {
  const open = () => void machine.openFeed();
  for (;;) {
    try {
      return await reads.startLoop(open, { deadlineMs, signal: undefined });
    } catch (error) {
      if (signal.aborted || !isLate(error)) throw error;
    }
  }
}

/** Whether a read has only run out of time. */
export function isLate(error: unknown): boolean {
  if (error instanceof NotReady) return true;
  return error instanceof OracleError && ["TSO_NO_LEADER", "TSO_DEADLINE"].includes(error.code);
}
