/** Deliberate bugs in the rules that keep timestamps and tokens near the clock. */
import type { Mutant } from "./mutant.ts";

const LEAD = "src/server/leader/lead.ts";
const LEASES = "src/server/requests/lease-leads.ts";
const CLOCKS = "src/server/leader/clocks.ts";

function lead(name: string, file: string, find: string, replace: string): Mutant {
  const tests = ["test/unit/server/lead.property.test.ts"] as const;
  return { name: `leads: ${name}`, edits: [{ file, find, replace }], tests };
}

export const LEAD_MUTANTS: readonly Mutant[] = [
  lead("restarts add up", LEAD, "roomMs > 0 ? roomMs : Math.min(usedMs + 1, STEP_MS_MAX)", "1e9"),
  lead("a window that is ahead never grows", LEAD, "usedMs + 1", "1"),
  lead("leases reserve a whole window", LEAD, "Math.min(windowAheadMs, roomMs)", "windowAheadMs"),
  lead("tokens outrun the clock", LEAD, "excessMs <= 0", "true"),
  lead("leases wait for the clock", LEAD, "return this.#lastAt - monotonicMs", "return excessMs"),
  lead("a wrong clock slows leases", LEAD, "? FOREIGN_LEAD_MS :", "? this.#burstMs :"),
  lead("acquisitions in flight are not counted", LEASES, "admitted.count > 0", "false"),
  lead("the limit refuses no new lease", LEASES, "holder, token, now)", "holder, 0, now)"),
  lead("the limit refuses no long lease", LEASES, "now + ttlMs, now)", "0, now)"),
  lead("the limit stops consumers", LEASES, " || isConsumer(holder)", ""),
  lead("the limit refuses a repeat", "src/server/requests/leases.ts", "isNew ?", "true ?"),
  lead("a fast clock's lead lasts", CLOCKS, "aheadMs > 0", "false"),
  lead("a held lease keeps the lead", CLOCKS, "SLOWDOWN = 0.1", "SLOWDOWN = 0"),
  {
    name: "leads: the lease clock stops although leases are stored",
    edits: [{ file: CLOCKS, find: "? SLOWDOWN : 1", replace: "? 1 : 1" }],
    tests: ["test/unit/server/leader-clocks.property.test.ts"],
  },
  lead(
    "a restore overlooks a lead in the high water",
    "src/recovery/clock-lead.ts",
    "Math.max(clock, reservedMs)",
    "clock",
  ),
];
