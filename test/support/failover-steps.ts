/** Random failovers for `simulateFailover`: calls and failures around changes of leader. */
import fc from "fast-check";
import {
  FAILPOINT_SITES,
  type FailpointAction,
  type FailpointName,
} from "../../src/base/failpoint-sites.ts";
import { CALL_KINDS } from "../../src/testing/failover/callers.ts";
import type { FailoverStep } from "../../src/testing/failover/steps.ts";

type Place = "leader" | "others" | "client";

/**
 * Where a simulated cluster reaches a site. It never reaches those that need a signal, a socket of
 * a client or the forming of a cluster.
 */
function placesOf(site: FailpointName, keeps: "log" | "file"): readonly Place[] {
  if (/^(handover|forming|app)|^client\/(opened|lost|after-send)|^peers\/replaced/.test(site)) {
    return [];
  }
  if (site.startsWith("client/")) return ["client"];
  if (keeps === "file") return /^(journal|server)/.test(site) ? ["leader"] : [];
  if (
    /^server\/(elected|before-take|after-take|window-seeded|serving)|^log\/before-(prepare|promise|accepted)|^snapshot\/(st|whole|inst)/.test(
      site,
    )
  ) {
    return ["others"];
  }
  return /^server|^log\/before-(accept|decide)/.test(site) ? ["leader"] : ["leader", "others"];
}

const SITES = Object.keys(FAILPOINT_SITES) as FailpointName[];

/** Half of the failures are around disk writes, which decide what survives a crash. */
const DISK = /^(journal|log)\/(before|after)-(write|roll)/;

function failure(keeps: "log" | "file"): fc.Arbitrary<FailoverStep> {
  const reachable = SITES.filter((site) => placesOf(site, keeps).length > 0);
  const site = fc.oneof(
    fc.constantFrom(...reachable.filter((each) => DISK.test(each))),
    fc.constantFrom(...reachable.filter((each) => !DISK.test(each))),
  );
  return site.chain((site) => {
    const all: readonly FailpointAction[] = FAILPOINT_SITES[site].actions;
    const actions = all.filter((action) => !site.startsWith("client/") || action === "drop");
    return fc
      .record({
        on: fc.constantFrom(...placesOf(site, keeps)),
        action: fc.constantFrom(...actions),
        nth: fc.constantFrom(1, 1, 1, 2, 3),
        ms: fc.constantFrom(100, 4_000),
      })
      .map(({ on, action, nth, ms }) => ({
        type: "fail",
        on,
        failure: { site, action, nth, ...(action === "delay" ? { ms } : {}) },
      }));
  });
}

const disruptions = {
  log: fc.constantFrom<FailoverStep[]>(
    [],
    [{ type: "kill", on: "leader" }],
    [{ type: "kill", on: "leader" }],
    [{ type: "kill", on: "other" }],
    [{ type: "sleep", on: "leader", ms: 7_000 }],
    [{ type: "sleep", on: "leader", ms: 7_000 }],
    [{ type: "silence", on: "leader", ms: 9_000 }],
    [{ type: "silence", on: "other", ms: 9_000 }],
    [{ type: "hand over" }],
    [{ type: "hand over" }],
  ),
  file: fc.constant<FailoverStep[]>([{ type: "kill", on: "leader" }]),
};
const HOUR_MS = 3_600_000;
/** A clock that is wrong from then on, or is put right. */
const clock = fc.oneof(
  { weight: 3, arbitrary: fc.constant<FailoverStep[]>([]) },
  {
    weight: 1,
    arbitrary: fc
      .record({
        type: fc.constant("clock"),
        on: fc.constantFrom("leader", "others"),
        ms: fc.constantFrom(20 * HOUR_MS, -20 * HOUR_MS, 2_000 * HOUR_MS, 1_000, -1_000),
      })
      .map((step): FailoverStep[] => [step]),
  },
);
const call = fc
  .constantFrom(...CALL_KINDS, "invoice" as const, "batch" as const, "bounds" as const)
  .map((what): FailoverStep => ({ type: "ask", what }));
/**
 * Always begins with a timestamp for every client: most mistakes of a replaced leader show there.
 */
const calls = fc
  .array(call, { maxLength: 6, size: "max" })
  .map((others): FailoverStep[] => [{ type: "ask", what: "timestamp" }, ...others]);
const pass = (...times: readonly number[]): fc.Arbitrary<FailoverStep[]> =>
  fc.constantFrom(...times).map((ms) => [{ type: "pass", ms }]);
const recovery = fc.constantFrom<FailoverStep[]>(
  [],
  [{ type: "release" }],
  [{ type: "restart" }],
  [{ type: "release" }, { type: "restart" }],
);

/**
 * Several rounds. In each, failures are armed and clients make calls; while these are in flight, a
 * node dies, sleeps or hands over. Clients make further calls while another node takes over, and
 * after that. Then the cluster may recover, or go into the next round as it is.
 */
export function failovers(keeps: "log" | "file"): fc.Arbitrary<FailoverStep[]> {
  const failures = fc.array(failure(keeps), { maxLength: 2, size: "max" });
  const round = fc.tuple(
    failures,
    calls,
    pass(1, 2, 5, 20),
    clock,
    disruptions[keeps],
    calls,
    pass(300, 2_500),
    calls,
    pass(5, 2_500),
    clock,
    recovery,
  );
  const rounds = fc.array(
    round.map((parts) => parts.flat()),
    { minLength: 1, maxLength: 4, size: "max" },
  );
  return fc.noBias(rounds.map((parts) => parts.flat())); // a bias would make most runs short
}
