/**
 * A shell keeps the carriage return of a Windows line end. A script that is saved with other line
 * ends therefore names other claims, and a retried order gets a second number. Claims are never
 * trimmed, because that would have the same effect on every claim that has always had a line break.
 */
import { usageError } from "../../lib/base/exit-codes.ts";
import { printNote } from "../io/standard-streams.ts";

/** The answer is `unknown` if the server does not list claims for this caller. */
export type Presence = "present" | "absent" | "unknown";

/**
 * Checks a claim that ends in a line break. It gets a warning, unless it is already in use.
 * @throws ExitError with `EXIT.usage` if the claim is new, and is in use without the line break
 */
export async function checkLineBreak(
  claim: string,
  find: (claim: string) => Promise<Presence>,
): Promise<void> {
  const plain = claim.replace(/[\r\n]+$/, "");
  const presence = await find(claim);
  if (presence === "present") return;
  const remedy = "save the script or file that it comes from with LF line ends";
  const isTwin = plain !== "" && (await find(plain)) === "present";
  if (isTwin && presence === "absent") {
    throw usageError(
      `the claim ${JSON.stringify(claim)} is new, and differs from the existing ${JSON.stringify(plain)} only by a line break: ${remedy}. Nothing was changed`,
    );
  }
  const other = `${isTwin ? "the existing " : ""}${JSON.stringify(plain)}`;
  printNote(
    `warning: the claim ${JSON.stringify(claim)} has a line break, so it is not ${other}. If that is a mistake, ${remedy}`,
  );
}

export function endsInLineBreak(name: string): boolean {
  return /[\r\n]$/.test(name);
}
