/**
 * The permissions of what this package creates. Other users get none, and the umask decides what the
 * group keeps, for example for a backup agent. Pass a mode to the call that creates the file, because
 * a reader who opens it before a later `chmod` keeps its access.
 */
import { chmod, lstat, readdir } from "node:fs/promises";
import { join } from "node:path";

export const FILE_MODE = 0o660;
export const DIRECTORY_MODE = 0o770;
/**
 * For the missing parents of a directory that the user names. Others may only pass through them, so
 * that root can create the directory and then give it to the service's user.
 */
export const PARENT_MODE = 0o771;
/** For a file that only its owner may read, such as a token. */
export const PRIVATE_FILE_MODE = 0o600;
export const PRIVATE_DIRECTORY_MODE = 0o700;

const OTHERS = 0o007;

/**
 * Removes other users' permissions from an existing file or directory of this package, such as one
 * from an older release or a copy. It does not follow a symbolic link, whose target is the user's.
 * It never rejects, because the file may have another owner, or a file system without modes.
 * @returns whether the path is now closed to other users.
 */
export async function closeToOthers(path: string): Promise<boolean> {
  try {
    const found = await lstat(path);
    if (!found.isFile() && !found.isDirectory()) return false;
    if ((found.mode & OTHERS) !== 0) await chmod(path, found.mode & 0o7777 & ~OTHERS);
    return true;
  } catch {
    return false;
  }
}

/** Applies `closeToOthers` to the files in a directory, but not to it or its subdirectories. */
export async function closeFilesToOthers(directory: string): Promise<void> {
  for (const entry of await readdir(directory, { withFileTypes: true }).catch(() => [])) {
    if (entry.isFile()) await closeToOthers(join(directory, entry.name));
  }
}
