/** The leader's choice of a version and its commands, for any reports of the members. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { planActivation } from "../../../src/app/releases/activation.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

const reached = new Reached();
const afterRuns = reached.require(60, ["a new version", "a new command"]);

const commands = fc.constantFrom<string[][]>(
  ["a"],
  ["a", "b"],
  ["a", "b", "c"],
  ["a", "b", "c"],
  ["b", "c"],
);
/** The versions of a release, newest first. */
const release = fc
  .constantFrom([1], [2, 1], [3, 2, 1], [3, 2, 1], [3, 2])
  .chain((versions) =>
    fc.tuple(...versions.map((version) => commands.map((commands) => ({ version, commands })))),
  );

property(
  "a version or a command is activated only if every member has it, and no version is skipped",
  fc.property(
    fc.noBias(
      fc.record({
        active: fc.record({ version: fc.constantFrom(1, 2), commands }),
        own: release,
        others: fc.array(fc.option(release, { nil: undefined }), { maxLength: 3 }),
      }),
    ),
    ({ active, own, others }) => {
      const members = [own, ...others].map((versions, id) => ({ id, versions }));
      const next = planActivation(active, own, members);
      if (next === undefined) return;
      const reports = members.map(({ versions }) =>
        versions?.find(({ version }) => version === next.version),
      );
      const isMigration = next.version !== active.version;
      if (isMigration) {
        reached.note("a new version");
        assert.equal(next.version, active.version + 1);
        assert(!reports.includes(undefined), "every member has the version");
      }
      for (const command of ["a", "b", "c"]) {
        if (!isMigration && active.commands.includes(command) && next.commands.includes(command)) {
          continue;
        }
        const isCommon = reports.every((each) => each?.commands.includes(command));
        assert.equal(next.commands.includes(command), isCommon, `command ${command}`);
        if (isCommon) reached.note("a new command");
      }
    },
  ),
  { runs: 500, quickRuns: 500, afterRuns },
);
