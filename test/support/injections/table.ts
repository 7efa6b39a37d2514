/**
 * The result of a campaign as a table: a row for each site on each kind of node, a column for each
 * action.
 */
import {
  FAILPOINT_SITES,
  type FailpointAction,
  type FailpointSite,
} from "../../../src/lib/base/failpoint-sites.ts";
import type { SiteCount } from "../processes/programs/failing-node.ts";
import type { Cell } from "./matrix.ts";

const ACTIONS = [
  "kill",
  "throw",
  "error",
  "stall",
  "delay",
  "drop",
] as const satisfies readonly FailpointAction[];

export class Table {
  readonly #cells = new Map<string, SiteCount>();
  readonly #wanted: readonly Cell[];

  /** Cells outside of `wanted` stay empty. */
  constructor(wanted: readonly Cell[]) {
    this.#wanted = wanted;
  }

  add(cell: Cell, { reached, happened }: SiteCount): void {
    const before = this.#cells.get(nameOf(cell));
    this.#cells.set(nameOf(cell), {
      reached: reached + (before?.reached ?? 0),
      happened: happened + (before?.happened ?? 0),
    });
  }

  /** Cells whose failure never happened. */
  get missing(): readonly Cell[] {
    return this.#wanted.filter((cell) => !((this.#cells.get(nameOf(cell))?.happened ?? 0) > 0));
  }

  toString(): string {
    const rows = new Map(this.#wanted.map(({ site, role }) => [`${site} ${role}`, { site, role }]));
    const line = (site: string, role: string, cells: readonly string[]): string =>
      `${site.padEnd(25)}${role.padEnd(10)}${cells.map((cell) => cell.padStart(10)).join("")}`.trimEnd();
    let last = "";
    return [
      "how often the failure happened / how often the site was reached; never: the failure did not happen; -: the site does not allow this action",
      "",
      line("site", "on", ACTIONS),
      ...[...rows.values()].map(({ site, role }) => {
        const name = site === last ? "" : site;
        last = site;
        return line(
          name,
          role,
          ACTIONS.map((action) => this.#text({ site, role, action })),
        );
      }),
    ].join("\n");
  }

  #text(cell: Cell): string {
    const { actions }: FailpointSite = FAILPOINT_SITES[cell.site];
    if (!actions.includes(cell.action)) return "-";
    const count = this.#cells.get(nameOf(cell));
    if (count !== undefined && count.happened > 0) return `${count.happened}/${count.reached}`;
    return this.#wanted.some((each) => nameOf(each) === nameOf(cell)) ? "never" : "";
  }
}

function nameOf({ site, action, role }: Cell): string {
  return `${role}:${site}=${action}`;
}
