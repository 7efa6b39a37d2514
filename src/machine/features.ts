/**
 * The name under which a call is sent: `command+feature@user`, where features and the user are
 * optional. A release that does not know either mark refuses the call as an unknown command. A
 * feature is activated like a command, under the name `+feature`.
 */
export const FEATURE_MARK = "+";
const USER_MARK = "@";

export function formatCalled(
  command: string,
  features: readonly string[],
  user: string | undefined,
): string {
  const called = features.length === 0 ? command : [command, ...features].join(FEATURE_MARK);
  return user === undefined ? called : called + USER_MARK + user;
}

/** Returns the command of a call, followed by the names under which its features are activated. */
export function listNeeded(called: string): readonly string[] {
  const needed = removeUser(called);
  return needed.includes(FEATURE_MARK) ? needed.split(/(?=\+)/) : [needed];
}

export function commandOf(called: string): string {
  return listNeeded(called)[0] ?? called;
}

/** Returns the user of a call, if any. A user's name can contain the mark too. */
export function userOf(called: string): string | undefined {
  const at = called.indexOf(USER_MARK);
  return at < 0 ? undefined : called.slice(at + 1);
}

export function removeUser(called: string): string {
  const at = called.indexOf(USER_MARK);
  return at < 0 ? called : called.slice(0, at);
}
