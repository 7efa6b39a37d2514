/**
 * Model-checks the core of the protocol: explores every order of messages, writes and crashes in
 * very small clusters (docs/guides/simulator.md). Ends with 1 where a state violates the protocol, and
 * prints a shortest path to it.
 *
 *     npm run scopes -- [--minutes N] [--scope NAME] [--changes]
 *
 *     --minutes N     stops after N minutes, 10 by default
 *     --scope NAME    explores one scope only; an unknown name lists them
 *     --changes       explores the scopes in which the members change, and no others
 */
import { parseArgs } from "node:util";
import { countMarks } from "../src/base/marks.ts";
import { explore } from "../test/support/scopes/explore.ts";
import { explorationText, MOST_STATES, SCOPES, scopeText } from "../test/support/scopes/scopes.ts";
import { exitWithUsageError, numberOption } from "./sim/options.ts";

const { values } = parseArgs({
  options: {
    minutes: { type: "string" },
    scope: { type: "string" },
    changes: { type: "boolean", default: false },
  },
});
const end = performance.now() + numberOption("minutes", values.minutes ?? "10") * 60_000;
const scopes = SCOPES.filter(({ name, changes }) =>
  values.scope === undefined ? (changes !== undefined) === values.changes : values.scope === name,
);
if (scopes.length === 0)
  exitWithUsageError(
    `--scope ${values.scope} is none of ${SCOPES.map(({ name }) => name).join(", ")}`,
  );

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
  if (result.violation === undefined) continue;
  console.log(result.violation.path);
  process.exitCode = 1;
}
