/** Shows commands, results and states in the message of a failed simulation. */

import { Violation } from "./observed.ts";

/** The number of characters that are shown on each side of a difference. */
const CONTEXT = 60;

/** @throws Violation, which shows where the states first differ */
export function requireEqualStates(
  check: string,
  claim: string,
  details: { readonly found: string | undefined; readonly expected: string },
): void {
  const { found, expected } = details;
  if (found !== expected) {
    const difference = describeDifference(String(found), String(expected));
    throw new Violation(check, `${claim}: the states ${difference}`, details);
  }
}

export function describeDifference(found: string, expected: string): string {
  let offset = 0;
  while (offset < found.length && found[offset] === expected[offset]) offset += 1;
  return `first differ at offset ${offset}: found \`${excerpt(found, offset)}\`, expected \`${excerpt(expected, offset)}\``;
}

/** Keeps printable ASCII, and escapes all other bytes. */
export function formatBytes(bytes: Uint8Array): string {
  return Buffer.from(bytes)
    .toString("latin1")
    .replace(/[^ -~]/g, escapeByte);
}

function excerpt(text: string, offset: number): string {
  const start = Math.max(0, offset - CONTEXT);
  const end = offset + CONTEXT;
  const shown = text.slice(start, end).replace(/\p{Cc}/gu, escapeByte);
  return `${start > 0 ? "..." : ""}${shown}${end < text.length ? "..." : ""}`;
}

function escapeByte(character: string): string {
  return `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`;
}
