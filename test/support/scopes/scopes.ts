/** The scopes that are explored completely, and the text of their reports. */
import { changingScopes, membersText } from "./changing-scopes.ts";
import { COMPACTING_SCOPES } from "./compacting-scopes.ts";
import type { Bounded, Exploration, Scope } from "./explore.ts";

/**
 * The messages that most scopes lose, which is a published limit (docs/internals/testing.md).
 * `two-ballots-hints` and `two-ballots-heartbeat` deliver them.
 */
const HINTS = ["reject", "nack", "heartbeat"] as const;

/**
 * With two campaigns it is enough to explore those of nodes 1 and 2: the result does not depend on
 * the number of the node that never campaigns.
 */
const ONE = [[1]];
const TWO = [
  [1, 2],
  [1, 2],
];
const THREE = [...TWO, [1, 2]];

const STABLE_SCOPES: readonly Scope[] = [
  {
    name: "one-ballot",
    campaigners: ONE,
    bounds: { proposals: 2, givenUp: 1 },
    lost: HINTS,
  },
  { name: "two-ballots", campaigners: TWO, bounds: {}, lost: HINTS },
  { name: "three-ballots-back", campaigners: [[1], [2], [1]], bounds: {}, lost: HINTS },
  { name: "three-ballots-round", campaigners: [[1], [2], [3]], bounds: {}, lost: HINTS },
  { name: "two-ballots-hints", campaigners: TWO, bounds: {}, lost: ["heartbeat"] },
  {
    name: "two-ballots-heartbeat",
    campaigners: TWO,
    bounds: { rounds: 1 },
    lost: ["reject", "nack"],
  },
  {
    name: "two-ballots-fetch",
    campaigners: TWO,
    bounds: { rounds: 1 },
    lost: HINTS,
    core: { promiseInlineBytes: 0 },
  },
  {
    name: "two-ballots-no-memory",
    campaigners: TWO,
    bounds: {},
    lost: HINTS,
    core: { promiseInlineBytes: 0, cacheBytes: 0 },
  },
  {
    name: "two-ballots-rounds",
    campaigners: TWO,
    bounds: { rounds: 1, givenUp: 1 },
    lost: HINTS,
  },
  {
    name: "one-ballot-crash",
    campaigners: ONE,
    bounds: { proposals: 1, crashes: 1 },
    lost: HINTS,
  },
  {
    name: "two-ballots-proposal",
    campaigners: TWO,
    bounds: { proposals: 1 },
    lost: HINTS,
  },
  { name: "two-ballots-crash", campaigners: TWO, bounds: { crashes: 1 }, lost: HINTS },
  { name: "three-ballots", campaigners: THREE, bounds: {}, lost: HINTS },
];

export const SCOPES: readonly Scope[] = [
  ...COMPACTING_SCOPES,
  ...STABLE_SCOPES,
  ...changingScopes(STABLE_SCOPES),
];

/** States that fit into 5 GB. */
export const MOST_STATES = 150_000_000;

const WORDS: Readonly<Record<Bounded, string>> = {
  proposals: "proposals",
  changes: "changes of members",
  crashes: "crashes",
  rounds: "rounds",
  givenUp: "times given up",
  fetches: "fetches",
  snapshots: "snapshots",
};

export function scopeText(scope: Scope): string {
  const { name, campaigners, bounds, compacting, lost, core } = scope;
  const who = campaigners.map((nodes) => nodes.join("|")).join(" ");
  const counts = Object.entries(WORDS).map(
    ([count, word]) => `${bounds[count as Bounded] ?? 0} ${word}`,
  );
  const compacts = compacting === undefined ? "" : `, compaction by ${compacting.join("|")}`;
  const other =
    core === undefined
      ? ""
      : `, ${Object.entries(core).map(([option, value]) => `${option} ${value}`)}`;
  return `${name}: ${membersText(scope)}, campaigns by ${who}, ${counts.join(", ")}${compacts}, lost: ${lost.join(" ") || "nothing"}${other}`;
}

export function explorationText(found: Exploration): string {
  const { frontier, states, transitions, depth, locals, places, messages, seconds } = found;
  const numbers = [
    `${states.toLocaleString("en")} states`,
    `${transitions.toLocaleString("en")} transitions`,
    `depth ${depth}`,
    `${locals.toLocaleString("en")} states of one node (${places.toLocaleString("en")} with what it sent)`,
    `${messages} messages`,
    `${seconds.toFixed(1)} s`,
  ];
  return `${numbers.join(", ")}: ${FRONTIERS[frontier]}${frontier === "violation" ? ` after ${depth + 1} steps` : ""}`;
}

const FRONTIERS: Readonly<Record<Exploration["frontier"], string>> = {
  empty: "the frontier ran empty",
  time: "stopped by the time limit; the scope was NOT explored completely",
  memory: "stopped by the memory limit; the scope was NOT explored completely",
  violation: "VIOLATION",
};
