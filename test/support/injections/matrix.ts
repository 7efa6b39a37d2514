/**
 * On which kinds of nodes each failpoint is reached, and how a test makes a node reach it. Every
 * action that the site allows is tried on each of them.
 */
import {
  FAILPOINT_SITES,
  type FailpointAction,
  type FailpointName,
  type FailpointSite,
} from "../../../src/lib/base/failpoint-sites.ts";

/**
 * `next`: a node that is being elected, from its first `prepare` on. `forming`: a node whose
 * cluster is being formed. `single`: a server without a cluster. `client`: a process that runs
 * clients.
 */
export const ROLES = ["leader", "follower", "next", "forming", "single", "client"] as const;
export type Role = (typeof ROLES)[number];

/**
 * What makes a node reach a site.
 * - `load`: the calls of clients
 * - `roll`: the node begins a new segment of its journal
 * - `election`: the leader ends
 * - `start`: the process starts
 * - `stop`: the node is asked to end
 * - `cut`: its connections are cut
 * - `replaced`: peers connect again before the node has noticed the end of their old connections
 * - `loss`: another node ends
 * - `behind`: the node was down until the others had deleted the entries that it lacks
 * - `serve`: another node was down for so long, and asks this one for a snapshot
 */
export type Trigger =
  | "load"
  | "roll"
  | "election"
  | "start"
  | "stop"
  | "cut"
  | "replaced"
  | "loss"
  | "behind"
  | "serve";

type Triggers = { readonly [R in Role]?: Trigger };

const everywhere = (trigger: Trigger): Triggers => ({
  leader: trigger,
  follower: trigger,
  next: trigger,
});
const leading = (trigger: Trigger): Triggers => ({ leader: trigger, next: trigger });

const TRIGGERS: Readonly<Record<FailpointName, Triggers>> = {
  "journal/before-write": { ...everywhere("load"), single: "load" },
  "journal/after-write": { ...everywhere("load"), single: "load" },
  "journal/before-roll": { ...everywhere("roll"), single: "roll" },
  "journal/after-roll": { ...everywhere("roll"), single: "roll" },
  "forming/before-write": { forming: "start" },
  "forming/after-write": { forming: "start" },
  // A move happens once, before a node starts: test/process/recovery/move-from.test.ts.
  "move/built": {},
  "move/sealed": {},
  "move/completed": {},
  "takeover/kept": {},
  "takeover/sealed": {},
  "takeover/written": {},
  // No server runs during an import: test/process/backends/stores/first-start.test.ts.
  "store-import/blocked": {},
  "store-import/written": {},
  "log/before-write": everywhere("load"),
  "log/after-write": everywhere("load"),
  "log/before-prepare": { next: "election" },
  "log/before-promise": { leader: "stop", follower: "election" },
  "log/before-accept": leading("load"),
  "log/before-accepted": { follower: "load" },
  "log/before-decide": leading("load"),
  "log/after-sends": everywhere("load"),
  "log/before-apply": everywhere("load"),
  "log/after-apply": everywhere("load"),
  "snapshot/captured": { leader: "load", follower: "load" },
  "snapshot/written": { leader: "load", follower: "load" },
  "snapshot/serving": { leader: "serve" },
  "snapshot/storing": { follower: "behind" },
  "snapshot/whole": { follower: "behind" },
  "snapshot/staged": { follower: "behind" },
  "snapshot/installed": { follower: "behind" },
  "server/elected": { next: "election", single: "start" },
  "server/before-take-over": { next: "election", single: "start" },
  "server/after-take-over": { next: "election", single: "start" },
  "server/window-seeded": { next: "election", single: "start" },
  "server/serving": { next: "election", single: "start" },
  "server/deposed": { leader: "stop", single: "stop" },
  "server/window-closed": { leader: "stop", single: "stop" },
  "server/not-serving": { leader: "stop", single: "stop" },
  "server/request": { ...everywhere("load"), single: "load" },
  "server/before-confirm": { ...leading("load"), single: "load" },
  "server/after-confirm": { ...leading("load"), single: "load" },
  // A new leader extends its first, short window soon. After several leader changes the timestamps
  // are ahead of the clock, and further extensions become rare.
  "server/before-extension": { next: "load", single: "start" },
  "server/after-extension": { next: "load", single: "start" },
  "server/before-sequence": { ...leading("load"), single: "load" },
  "server/after-sequence": { ...leading("load"), single: "load" },
  "server/before-answer": { ...leading("load"), single: "load" },
  "server/before-refusal": { ...everywhere("load"), single: "load" },
  "handover/before": { leader: "stop", follower: "stop" },
  "handover/after": { leader: "stop", follower: "stop" },
  "peers/opened": { leader: "cut", follower: "cut" },
  "peers/replaced": { leader: "replaced", follower: "replaced" },
  "peers/lost": { leader: "loss", follower: "loss", next: "election" },
  "client/opened": { client: "start" },
  "client/lost": { client: "loss" },
  "client/before-send": { client: "load" },
  "client/after-send": { client: "load" },
  "client/before-delivery": { client: "load" },
  // `tsoracle serve` runs no application: test/sim/app/calls.property.test.ts.
  "app/before-forward": {},
  "app/before-propose": {},
  "app/before-part": {},
  "archive/before-flush": {}, // test/unit/app/archive/archive.property.test.ts
  // test/sim/backends/host-log/host-log.property.test.ts covers these sites.
  "host-log/before-save": {},
  "host-log/before-trim": {},
  "host-log/before-install": {},
};

/** One cell of the table: an action at a site, on one kind of node. */
export interface Cell {
  readonly site: FailpointName;
  readonly action: FailpointAction;
  readonly role: Role;
}

/** A filter for the cells of the table. `site` is a prefix of a site's name. */
export interface Selection {
  readonly site?: string | undefined;
  readonly action?: string | undefined;
  readonly role?: string | undefined;
}

/** @throws RangeError if the selection matches no cell */
export function cellsOf({
  site: prefix = "",
  action: wantedAction,
  role: wantedRole,
}: Selection): readonly Cell[] {
  const sites = Object.entries(FAILPOINT_SITES) as (readonly [FailpointName, FailpointSite])[];
  const all = sites.flatMap(([site, { actions }]) =>
    rolesOf(site).flatMap((role) => actions.map((action): Cell => ({ site, action, role }))),
  );
  const names = (of: keyof Cell): string => [...new Set(all.map((cell) => cell[of]))].join(", ");
  if (!all.some(({ site }) => site.startsWith(prefix))) {
    throw new RangeError(
      `--site ${prefix}: no site begins with this; the sites are ${names("site")}`,
    );
  }
  if (wantedAction !== undefined && !all.some(({ action }) => action === wantedAction)) {
    throw new RangeError(`--action ${wantedAction} is none of ${names("action")}`);
  }
  if (wantedRole !== undefined && !all.some(({ role }) => role === wantedRole)) {
    throw new RangeError(`--role ${wantedRole} is none of ${names("role")}`);
  }
  const cells = all.filter(
    ({ site, action, role }) =>
      site.startsWith(prefix) &&
      (wantedAction ?? action) === action &&
      (wantedRole ?? role) === role,
  );
  if (cells.length === 0) {
    throw new RangeError("no site allows this combination of --site, --action and --role");
  }
  return cells;
}

export function triggerOf(site: FailpointName, role: Role): Trigger {
  const trigger = TRIGGERS[site][role];
  if (trigger === undefined) throw new RangeError(`${site} is not reached on a ${role}`);
  return trigger;
}

function rolesOf(site: FailpointName): readonly Role[] {
  return ROLES.filter((role) => role in TRIGGERS[site]);
}
