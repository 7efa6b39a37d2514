/** The output that `import` and `recover` share after raising a state. */
import { isoTime } from "../format.ts";
import type { Restored } from "./plan.ts";

export interface Report {
  /** The output for `--json`. */
  readonly value: object;
  readonly lines: readonly string[];
}

const DRILL_ADVICE =
  "this is a drill: it never writes to an archive, and stops no other cluster. Keep it away from production's clients and consumers' targets, because it issues the same numbers";
const OLD_NODES_ADVICE =
  "before you start this node, stop all nodes of the old cluster and empty their data directories, but keep their archives: an old node would issue the same numbers";

/**
 * @param source describes what the state was restored from, such as "the backup"
 * @param isLoss whether anything may have been issued after that
 */
export function buildRestoreReport(restored: Restored, source: string, isLoss = true): Report {
  const {
    raised,
    created,
    unlisted,
    highWater,
    leasesEnd,
    hold,
    archived,
    lastCommands = [],
  } = restored;
  const warnings = isLoss ? collectWarnings(restored, source) : [];
  const keysOf = (sequences: readonly { readonly key: string }[]) =>
    sequences.map(({ key }) => key);
  return {
    value: {
      highWater,
      created: created.length,
      keys: { raised: keysOf(raised), created: keysOf(created), unlisted: keysOf(unlisted) },
      leasesEnd,
      frontierLease: hold && { id: hold.id, boundMs: hold.bound, ttlMs: hold.ttlMs },
      ...(archived && { archive: archived.lines, unrecorded: archived.unrecorded }),
      ...(restored.isDrill && { drill: true }),
      warnings,
    },
    lines: [
      ...(archived?.lines ?? lastCommands),
      ...formatSection("raised", raised, ({ from, next }) => `from ${from} to ${next}`),
      ...formatSection("new", created, ({ next }) => `begins at ${next}`),
      ...formatSection("not in the list", unlisted, ({ next }) => `continues at ${next}`),
      hold === undefined
        ? "the safe frontier is not held back: the lease limits do not allow the required lease"
        : `lease ${hold.id} holds the safe frontier at ${isoTime(hold.bound)} for the first ${Math.ceil(hold.ttlMs / 1_000)} s of service`,
      ...warnings.map((warning) => `warning: ${warning}`),
      ...(restored.isApplication ? [restored.isDrill ? DRILL_ADVICE : OLD_NODES_ADVICE] : []),
    ],
  };
}

function formatSection<T extends { readonly key: string }>(
  title: string,
  sequences: readonly T[],
  describe: (sequence: T) => string,
): readonly string[] {
  if (sequences.length === 0) return [];
  const lines = sequences.map((each) => `  ${JSON.stringify(each.key)} ${describe(each)}`);
  return [`${title} (${sequences.length}):`, ...lines];
}

function collectWarnings(restored: Restored, source: string): readonly string[] {
  const { unlisted, leasesEnd, archived, isApplication, feeds = [] } = restored;
  const repeat = isApplication
    ? "delete the new directory and restore again"
    : "repeat this command";
  const unraised = unlisted.filter(({ isSkipped }) => !isSkipped).length;
  return [
    ...(archived?.warnings ?? []),
    ...feeds.flatMap(({ from, consumers }) =>
      consumers.map(
        (name) =>
          `consumer ${name} of machine ${from.machine} may have handled changes after change ${from.position}, which are gone. With the option rebuild, it rebuilds its copy. Otherwise, check what it did with them`,
      ),
    ),
    ...describeSkip(restored, repeat),
    ...(unraised === 0
      ? []
      : [
          `${unraised} of the sequences that are not in the list were not raised. If they have issued more values, ${repeat} with a complete list before you start the server`,
        ]),
    `a sequence that was created after ${source} and is not in the list${archived ? " or the archive" : ""} restarts at 0`,
    `claims that were made after ${source} are lost: a request that repeats one gets a second number. Check those requests against your own records`,
    `if you use leases, wait until ${isoTime(leasesEnd)} before you start the server: leases that were granted or renewed after ${source} may be live until then`,
  ];
}

/** An archive that has every command can still lack days of numbers from `getSeq`. */
function describeSkip({ skip, archived, isDrill }: Restored, repeat: string): readonly string[] {
  if (skip === undefined || isDrill) return [];
  const backup =
    archived?.baseMs === undefined
      ? "the backup file"
      : `the base backup of ${isoTime(archived.baseMs)}`;
  const start =
    archived === undefined
      ? backup
      : `the end of the archive for the numbers of archived commands, but from ${backup} for all others, such as those from getSeq`;
  return [
    `--skip ${skip} counts from ${start}. If a sequence can have issued more since then, ${repeat} with a higher value or a complete list`,
  ];
}
