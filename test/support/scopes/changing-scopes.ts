/**
 * Variants of the scopes with one membership change each. The change can happen whenever a leader
 * accepts it, interleaved with every message, write, crash and campaign. The larger scopes start
 * with two voters and a learner, which have fewer states than three voters.
 */
import type { NodeId } from "../../../src/lib/base/ids.ts";
import type { MemberChange } from "../../../src/paxos/core/model/configuration.ts";
import type { Scope } from "./explore.ts";
import { storageOf } from "./frozen.ts";
import type { Founders } from "./members.ts";
import { complete, type Prologue } from "./prologue.ts";

interface Changing {
  readonly founders: Founders;
  readonly changes: readonly MemberChange[];
  /** Overrides the scope's campaigners, with which the search would take more than 20 minutes. */
  readonly campaigners?: Scope["campaigners"];
}

const HINTS = ["reject", "nack", "heartbeat"] as const;
const one = 1 as NodeId;
const two = 2 as NodeId;
const three = 3 as NodeId;
const VOTERS: Founders = ["voter", "voter", "voter"];
const WITH_LEARNER: Founders = ["voter", "voter", "learner"];

/** Removes any of three voters, whether it is a leader, a candidate or a follower. */
const remove: Changing = {
  founders: VOTERS,
  changes: [one, two, three].map((id) => ({ type: "remove", id })),
};
const demote: Changing = { founders: VOTERS, changes: [{ type: "demote", id: three }] };
const move: Changing = {
  founders: VOTERS,
  changes: [{ type: "set-address", id: three, address: "elsewhere" }],
};
const promote: Changing = {
  founders: WITH_LEARNER,
  changes: [{ type: "promote", id: three }],
};
/** `shrink` goes from two voters to one, and `grow` from one to two. */
const shrink: Changing = {
  founders: WITH_LEARNER,
  changes: [one, two].map((id) => ({ type: "remove", id })),
};
const grow: Changing = {
  founders: ["voter", "learner", "learner"],
  changes: [{ type: "promote", id: two }],
};
const join: Changing = {
  founders: ["voter", "voter", "joins"],
  changes: [{ type: "add-learner", storageId: storageOf(three), address: "" }],
};

/** The changes for each scope. Each change is explored separately. */
const CHANGES: Readonly<Record<string, Readonly<Record<string, Changing>>>> = {
  "one-ballot": { join, promote, move },
  "two-ballots": { join, shrink, promote, grow, demote, remove },
  "three-ballots-back": { promote, shrink },
  "three-ballots-round": { promote, shrink },
  "two-ballots-hints": { promote },
  // With `promote`, only node 1 and then the promoted node campaign, because a second campaign by
  // another founder takes more than 20 minutes to search. `two-ballots-rounds` covers the other
  // orders, but loses every heartbeat.
  "two-ballots-heartbeat": { join, promote: { ...promote, campaigners: [[1], [3]] } },
  "two-ballots-fetch": { promote },
  "two-ballots-no-memory": { promote, demote },
  "two-ballots-rounds": { join, promote },
  "one-ballot-crash": { join, promote, grow },
  "two-ballots-proposal": { join, promote },
  "two-ballots-crash": { join, shrink, promote },
  "three-ballots": { join, promote },
};

/** Nodes 1 and 2 complete the first change and one proposal, while node 3 receives nothing. */
const FIRST_CHANGE: Prologue = [
  ...complete(1, { type: "campaign" }, [1, 2]),
  ...complete(1, { type: "configure", change: 0, informed: [two] }, [1, 2]),
  ...complete(1, { type: "propose" }, [1, 2]),
];

/**
 * A second change, while a node knows only the members before the first one (P5, M6). The first one
 * is complete when the exploration begins; what was sent before may still arrive.
 */
const SECOND_CHANGES: readonly Scope[] = [
  {
    name: "second-change+shrink",
    founders: VOTERS,
    changes: [three, two].map((id) => ({ type: "remove", id })),
    campaigners: [[1], [2, 3]],
    prologue: FIRST_CHANGE,
    lost: HINTS,
    bounds: { proposals: 2, changes: 2 },
  },
  {
    name: "second-change+grow",
    founders: ["voter", "learner", "learner"],
    changes: [two, three].map((id) => ({ type: "promote", id })),
    campaigners: [[1], [1, 2, 3]],
    prologue: FIRST_CHANGE,
    lost: HINTS,
    bounds: { proposals: 1, changes: 2, crashes: 1 },
  },
];

/** The scopes with a million states or more. They run last, because a time limit may stop them. */
const LONG: ReadonlySet<string> = new Set([
  ...["second-change+grow", "one-ballot-crash+promote", "one-ballot-crash+grow"],
  ...["two-ballots-proposal+promote", "two-ballots-rounds+promote", "two-ballots-crash+shrink"],
  ...["two-ballots-heartbeat+promote", "two-ballots-crash+promote", "three-ballots+promote"],
]);

export function changingScopes(scopes: readonly Scope[]): readonly Scope[] {
  const all = [...SECOND_CHANGES, ...withOneChange(scopes)];
  return [
    ...all.filter(({ name }) => !LONG.has(name)),
    ...all.filter(({ name }) => LONG.has(name)),
  ];
}

function withOneChange(scopes: readonly Scope[]): readonly Scope[] {
  return scopes.flatMap((scope) =>
    Object.entries(CHANGES[scope.name] ?? {}).map(([change, changing]) => ({
      ...scope,
      ...changing,
      name: `${scope.name}+${change}`,
      campaigners: changing.campaigners ?? withPromoted(scope.campaigners, changing.changes),
      bounds: { ...scope.bounds, changes: 1 },
    })),
  );
}

/** A promoted node may start every campaign but the first. */
function withPromoted(
  campaigners: Scope["campaigners"],
  changes: readonly MemberChange[],
): Scope["campaigners"] {
  const promoted = changes.flatMap((change) => (change.type === "promote" ? [change.id] : []));
  return campaigners.map((nodes, index) =>
    index === 0 ? nodes : [...new Set([...nodes, ...promoted])],
  );
}

/** Describes the founders, and the membership changes that a leader may be asked to make. */
export function membersText({ founders, changes = [] }: Scope): string {
  if (founders === undefined) return "3 nodes";
  const members = founders.map((role, index) => `${index + 1} ${role}`);
  const asked = changes.map((change) =>
    "id" in change ? `${change.type} ${change.id}` : change.type,
  );
  return `${members.join(", ")}, may ${asked.join(" or ")}`;
}
