/** The small text files with which nodes and operators record facts about an archive. */
import { dirname, join, resolve } from "node:path";
import { type Disk, isErrno, listIfExists, removeIfExists } from "../../../lib/disk/disk.ts";
import { ASSIGNED_FILE, BASES_FOLDER, VANISHED_FILE } from "./bases.ts";

/** The file in a data directory that names the archive in which its node has seen a base. */
const REMEMBERED_FILE = "ARCHIVE";

/** An operator's decision that a cluster continues an archive after the base `serial`. */
export interface Assignment {
  readonly clusterId: string;
  readonly serial: number;
}

export interface DataDirectory {
  readonly disk: Disk;
  readonly path: string;
}

/** Whether a cluster has written a base to this directory, even if that cannot be read. */
export async function hasBaseFiles(disk: Disk, root: string): Promise<boolean> {
  return (await listIfExists(disk, join(root, BASES_FOLDER))).some((name) =>
    /^\d{10}\./.test(name),
  );
}

/** Returns the absolute path of the archive that a node has kept, if any. */
export function readRemembered({ disk, path }: DataDirectory): Promise<string | undefined> {
  return readLine(disk, join(path, REMEMBERED_FILE));
}

export function rememberArchive({ disk, path }: DataDirectory, root: string): Promise<void> {
  return writeLine(disk, join(path, REMEMBERED_FILE), resolve(root));
}

export function markVanished(disk: Disk, root: string): Promise<void> {
  const line = "A node found this directory empty, although it had archived here before.";
  return writeLine(disk, join(root, BASES_FOLDER, VANISHED_FILE), line);
}

/**
 * Returns the problem of an archive that has replaced a vanished one, until its marker is deleted.
 */
export async function findVanished(disk: Disk, root: string): Promise<string | undefined> {
  const path = join(root, BASES_FOLDER, VANISHED_FILE);
  if ((await readLine(disk, path)) === undefined) return undefined;
  return `the earlier archive in ${root} has vanished, and a new one was begun. Check that its volume is mounted. If the loss is intended, delete ${path}`;
}

export async function readAssignment(disk: Disk, root: string): Promise<Assignment | undefined> {
  const line = await readLine(disk, join(root, BASES_FOLDER, ASSIGNED_FILE));
  const [, clusterId, serial] = /^cluster (\w+) continues after base (\d+)$/.exec(line ?? "") ?? [];
  return clusterId === undefined ? undefined : { clusterId, serial: Number(serial) };
}

export function writeAssignment(
  disk: Disk,
  root: string,
  { clusterId, serial }: Assignment,
): Promise<void> {
  return writeLine(
    disk,
    join(root, BASES_FOLDER, ASSIGNED_FILE),
    `cluster ${clusterId} continues after base ${serial}`,
  );
}

export async function removeAssignment(disk: Disk, root: string): Promise<void> {
  await removeIfExists(disk, join(root, BASES_FOLDER, ASSIGNED_FILE));
  await disk.syncDirectory(join(root, BASES_FOLDER));
}

/** Returns the line in a file, or undefined if the file is missing or torn. */
async function readLine(disk: Disk, path: string): Promise<string | undefined> {
  try {
    const text = new TextDecoder().decode(await disk.read(path));
    return text.endsWith("\n") ? text.slice(0, -1) : undefined;
  } catch (error) {
    if (isErrno(error, "ENOENT")) return undefined;
    throw error;
  }
}

async function writeLine(disk: Disk, path: string, line: string): Promise<void> {
  await removeIfExists(disk, path);
  const file = await disk.create(path);
  try {
    await file.write(Buffer.from(`${line}\n`), 0);
    await file.datasync();
  } finally {
    await file.close();
  }
  await disk.syncDirectory(dirname(path));
}
