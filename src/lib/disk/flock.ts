/**
 * Acquires a flock(2) lock, which programs in other languages use to lock their files. Node has no
 * API for it, so a child process holds the lock: `flock` from util-linux runs `cat`, which exits
 * when its standard input closes. The lock is therefore released when this process exits for any
 * reason.
 */
import { spawn } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { OracleError } from "../base/errors.ts";
import { type DirectoryLock, isErrno } from "./disk.ts";
import { FILE_MODE } from "./modes.ts";

/** The command responds immediately unless the file system hangs. */
const TIMEOUT_MS = 10_000;
/** The exit code of `flock` if another process holds the lock. */
const HELD = 1;

/**
 * Locks the file, and creates it if it is missing.
 * @throws OracleError TSO_LOCKED if another process holds the lock; TSO_STORAGE if locking fails
 * for another reason, such as a missing `flock` command.
 */
export async function holdFlock(path: string): Promise<DirectoryLock> {
  // `flock` would create a file that every user can lock. It reports why the file cannot be opened.
  await writeFile(path, "", { flag: "wx", mode: FILE_MODE }).catch(() => undefined);
  return new Promise((resolve, reject) => {
    const refuse = (code: "TSO_LOCKED" | "TSO_STORAGE", reason: string): void =>
      reject(new OracleError(code, reason));
    // Detached, so that Ctrl-C in a terminal does not kill the child before this process exits.
    const child = spawn("flock", ["-n", "-x", path, "cat"], { stdio: "pipe", detached: true });
    const late = setTimeout(() => {
      child.kill("SIGKILL");
      child.stdin.destroy();
      refuse("TSO_STORAGE", `cannot lock ${path}: timed out after ${TIMEOUT_MS / 1_000} s`);
    }, TIMEOUT_MS);
    const ended = new Promise<void>((resolveEnded) => child.once("close", () => resolveEnded()));
    let stderr = "";
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      stderr += text;
    });
    child.once("error", (error) => {
      clearTimeout(late);
      if (!isErrno(error, "ENOENT")) return reject(error);
      refuse(
        "TSO_STORAGE",
        `cannot lock ${path}: the command \`flock\` is missing; install the package util-linux`,
      );
    });
    child.once("close", (code) => {
      clearTimeout(late);
      if (code === HELD && stderr === "") {
        refuse("TSO_LOCKED", `${path} is locked by another process`);
      } else {
        refuse("TSO_STORAGE", `cannot lock ${path}: ${stderr.trim() || `exit code ${code}`}`);
      }
    });
    child.stdin.on("error", () => undefined); // the child has exited; `close` reports why
    child.stdout.once("data", () => {
      clearTimeout(late);
      resolve({
        release: async () => {
          child.stdin.end();
          await ended;
        },
      });
    });
    child.stdin.write("\n"); // `cat` echoes this, and it runs only once the lock is held
  });
}
