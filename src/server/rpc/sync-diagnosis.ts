/** The problems that say that a node of an application is not in sync. */

/** `tsoracle status` recognises this problem and the next by their wording, which must not change. */
export const CATCHING_UP = "the application on this node is still catching up";

export function describeBehind(node: number): string {
  return `node ${node} is several seconds behind in applying the log`;
}
