/**
 * A shell keeps the carriage return of a Windows line end. A script or an environment file that is
 * saved with CRLF therefore names a second sequence or state, whose numbers start again. Names are
 * never trimmed, because that would restart every deployment that has always had the line break.
 */
import { readdir } from "node:fs/promises";
import { isError } from "../../lib/base/errors.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import type { Logger } from "../../lib/base/logger.ts";

/**
 * What is stored under a name. A directory or a schema can exist but be `empty`. The answer is
 * `unknown` if the caller may not read the name, or the store does not respond.
 */
export type Presence = "present" | "empty" | "absent" | "unknown";

export type Warn = (message: string) => void;

export interface NameCheck {
  /** The kind of name, such as "the key". */
  readonly what: string;
  readonly name: string;
  /** Whether each part before a slash is a name, too, as in `$BASE/data`. */
  readonly isPath?: boolean;
  /** Called only if `name` has a line break. */
  readonly find: (name: string) => Promise<Presence>;
  /** By default, the warning is written to stderr as text. */
  readonly warn?: Warn | undefined;
}

/**
 * Checks a name that the command may create. A name that ends in a line break gets a warning,
 * unless it is already in use.
 * @throws ExitError with `EXIT.usage` if the name is new, and is in use without the line break
 */
export async function checkLineBreak(check: NameCheck): Promise<void> {
  const { what, name, isPath, find, warn = warnOnStderr } = check;
  const plain = name.replace(isPath ? /[\r\n]+(?=\/|$)/g : /[\r\n]+$/, "");
  if (plain === name) return;
  const presence = await find(name);
  if (presence === "present") return;
  const subject = `${what} ${JSON.stringify(name)}`;
  const remedy = "save the script or file that it comes from with LF line ends";
  const isTwin = plain !== "" && (await find(plain)) === "present";
  if (isTwin && presence === "absent") {
    throw usageError(
      `${subject} is new, and differs from the existing ${JSON.stringify(plain)} only by a line break: ${remedy}. Nothing was changed`,
    );
  }
  const other = `${isTwin ? "the existing " : ""}${JSON.stringify(plain)}`;
  warn(`${subject} has a line break, so it is not ${other}. If that is a mistake, ${remedy}`);
}

export function endsInLineBreak(name: string): boolean {
  return /[\r\n]$/.test(name);
}

/** Applies `checkLineBreak` to a directory that the command creates if it is missing. */
export function checkDirectoryName(name: string, warn?: Warn): Promise<void> {
  return checkLineBreak({ what: "the directory", name, isPath: true, find: findDirectory, warn });
}

/** A server writes only JSON lines to stderr. */
export function warnInLog(logger: Logger): Warn {
  return (message) => logger.warn({ event: "name-has-line-break" }, message);
}

function warnOnStderr(message: string): void {
  process.stderr.write(`warning: ${message}\n`);
}

async function findDirectory(path: string): Promise<Presence> {
  try {
    const names = await readdir(path);
    // A new ext4 volume already contains lost+found.
    return names.some((name) => name !== "lost+found") ? "present" : "empty";
  } catch (error) {
    const isMissing = isError(error) && "code" in error && error.code === "ENOENT";
    return isMissing ? "absent" : "unknown";
  }
}
