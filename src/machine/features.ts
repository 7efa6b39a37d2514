/**
 * A feature is activated like a command, under the name `+feature`. A call that requires it is sent
 * as `command+feature`, which every release that lacks features refuses as an unknown command.
 */
export const FEATURE_MARK = "+";

/** Returns the command of a call, followed by the names under which its features are activated. */
export function listNeeded(called: string): readonly string[] {
  return called.includes(FEATURE_MARK) ? called.split(/(?=\+)/) : [called];
}

export function commandOf(called: string): string {
  return listNeeded(called)[0] ?? called;
}
