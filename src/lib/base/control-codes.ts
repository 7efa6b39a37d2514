/** Keeps text that comes from users from acting on a terminal. */

/**
 * C0, DEL and C1, the line and paragraph separators, and the bidirectional overrides and isolates.
 * Joiners, direction marks and other format characters belong to ordinary text.
 */
const CONTROL = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/u;
const CONTROLS = new RegExp(CONTROL, "gu");

export function hasControls(text: string): boolean {
  return CONTROL.test(text);
}

/**
 * Writes each control code as `\uXXXX`, including line breaks and tabs, which could forge a line or
 * a column. A line of JSON keeps its meaning, and text that is already escaped does not change.
 */
export function escapeControls(line: string): string {
  if (!hasControls(line)) return line;
  return line.replace(CONTROLS, (code) => `\\u${code.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
