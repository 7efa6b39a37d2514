/**
 * A shell keeps the carriage return of a Windows line end. A script that is saved with CRLF
 * therefore names a second sequence or claim, whose numbers start again. Names are never trimmed,
 * because that would restart every sequence that has always had the line break.
 */
import { usageError } from "../../lib/base/exit-codes.ts";

/** The answer is `unknown` if the caller may not read the name. */
export type Presence = "present" | "absent" | "unknown";

interface NameCheck {
  /** The kind of name, such as "the key". */
  readonly what: string;
  readonly name: string;
  /** Called only if `name` has a line break. */
  readonly find: (name: string) => Promise<Presence>;
}

/**
 * Checks a name that the command may create. A name that ends in a line break gets a warning,
 * unless it is already in use.
 * @throws ExitError with `EXIT.usage` if the name is new, and is in use without the line break
 */
export async function checkLineBreak({ what, name, find }: NameCheck): Promise<void> {
  const plain = name.replace(/[\r\n]+$/, "");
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
  process.stderr.write(
    `warning: ${subject} has a line break, so it is not ${other}. If that is a mistake, ${remedy}\n`,
  );
}

export function endsInLineBreak(name: string): boolean {
  return /[\r\n]$/.test(name);
}
