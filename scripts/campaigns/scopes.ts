/**
 * Model-checks the protocol core by exploring every order of messages, writes and crashes in very
 * small clusters (docs/internals/testing.md). If a state violates the protocol, prints a shortest
 * path to it and exits with 1. It also exits with 1 if time or memory ends a search early.
 *
 *     npm run scopes -- [--minutes N] [--scope NAME] [--changes]
 *
 *     --minutes N     stops after N minutes; no limit by default
 *     --scope NAME    explores one scope only; an unknown name lists them
 *     --changes       explores only the scopes with membership changes
 */
import { parseArgs } from "node:util";
import { countMarks } from "../../src/paxos/core/marks.ts";
import { explore } from "../../test/support/scopes/explore.ts";
import {
  explorationText,
  MOST_STATES,
  SCOPES,
  scopeText,
} from "../../test/support/scopes/scopes.ts";
import { exitWithUsageError, numberOption } from "./sim/options.ts";

const { values } = parseArgs({
  options: {
    minutes: { type: "string" },
    scope: { type: "string" },
    changes: { type: "boolean", default: false },
  },
});
const end = performance.now() + numberOption("minutes", values.minutes ?? "Infinity") * 60_000;
const scopes = SCOPES.filter(({ name, changes }) =>
  values.scope === undefined ? (changes !== undefined) === values.changes : values.scope === name,
);
if (scopes.length === 0) {
  exitWithUsageError(
    `--scope ${values.scope} is not one of ${SCOPES.map(({ name }) => name).join(", ")}`,
  );
}

const failed: string[] = [];
for (const scope of scopes) {
  console.log(scopeText(scope));
  const marks = countMarks();
  const result = explore(scope, {
    seconds: (end - performance.now()) / 1_000,
    states: MOST_STATES,
  });
  marks.stop();
  console.log(`    ${explorationText(result)}`);
  console.log(`    marks reached: ${[...marks.counts.keys()].sort().join(" ")}`);
  if (result.violation !== undefined) console.log(result.violation.path);
  if (result.frontier === "empty") continue;
  const reason = result.frontier === "violation" ? "violation" : `out of ${result.frontier}`;
  failed.push(`${scope.name} (${reason})`);
}
console.log(`${scopes.length - failed.length} of ${scopes.length} scopes were explored completely`);
if (failed.length > 0) {
  console.log(`FAILED: ${failed.join(", ")}`);
  process.exitCode = 1;
}
