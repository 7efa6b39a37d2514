/** The report of a restore fits on a screen, and says first what the operator needs. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { buildImportReport } from "../../../src/cli/data/import-report.ts";
import type { OriginRow } from "../../../src/machine/origins.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import type { Restored } from "../../../src/recovery/plan.ts";
import { buildSuccessorReport } from "../../../src/recovery/quorum-loss/report.ts";
import { raiseBackup } from "../../../src/recovery/raise-backup.ts";
import { buildRestoreReport, type RestoreReport } from "../../../src/recovery/report.ts";
import { fitOnScreen } from "../../../src/recovery/screen.ts";
import { grantedSince } from "../../support/granted-since.ts";
import { property } from "../../support/property.ts";

const NOW_MS = 1_800_000_000_000;
const HEADINGS = ["May be lost:", "Do now:"];
const MACHINE_WARNING = "machine vouchers has no archive, and is restored as of the backup";

interface Size {
  readonly count: number;
  readonly name: string;
}

/** Restores `count` sequences of each sort, with as many machines, consumers and archives. */
function restore({ count, name }: Size, isApplication: boolean) {
  const names = Array.from({ length: count }, (_, at) => `${name}${at}`);
  const tables = new OracleTables();
  tables.change({ type: "clock", clock: NOW_MS });
  const list: Record<string, bigint> = {};
  for (const each of names) {
    for (const sort of ["raised", "low", "omitted"]) {
      tables.change({ type: "sequence", key: `${sort}/${each}`, first: 0n, next: 5n });
    }
    Object.assign(list, { [`raised/${each}`]: 9n, [`low/${each}`]: 1n, [`new/${each}`]: 3n });
  }
  const since = grantedSince({ list, allowUnlistedKeys: true, allowSimilarKeys: true });
  const raised = raiseBackup(tables, new OracleTables(), since, NOW_MS);
  const feeds = names.map((machine): OriginRow => {
    const from = { machine, seed: 1, position: 7 };
    return { clusterId: "new", parentId: "old", seen: [], from, consumers: ["mail"] };
  });
  const archived = {
    highWater: NOW_MS,
    unrecorded: [],
    seen: [],
    lines: names.map((each) => `the archive /${each} reaches change 7`),
    warnings: [
      ...names.map((each) => `the numbers 1 to 2 of ${JSON.stringify(each)} have no record`),
      MACHINE_WARNING,
    ],
  };
  const restored: Restored = isApplication ? { ...raised, isApplication, feeds, archived } : raised;
  return { tables, restored, names };
}

const REPORTS = {
  backup(size: Size): RestoreReport {
    const { restored } = restore(size, false);
    const imported = { changes: [], needsNewClients: true };
    return buildImportReport(`${size.name}.backup`, { directory: size.name }, imported, restored);
  },
  archive(size: Size): RestoreReport {
    const { restored, names } = restore(size, true);
    const imported = { changes: [], machines: names };
    return buildImportReport("archive", { directory: size.name }, imported, restored);
  },
  disk(size: Size): RestoreReport {
    const { tables, restored, names } = restore(size, false);
    return buildSuccessorReport({ tables, uncertain: new Set() }, restored, {
      clusterId: "0".repeat(32),
      node: 1,
      isSkipRepeated: true,
      disk: names.map((each) => `the archive /${each} reaches change 7`),
      oldFiles: `/${size.name}/before-recovery`,
      address: "tsoracle-0.tsoracle-peers.production.svc.cluster.local:7000",
      isWalNow: true,
    });
  },
};

const show = ({ sections }: RestoreReport) => fitOnScreen(sections, "see FILE");
const unwrap = (lines: readonly string[]) => lines.join(" ").replaceAll(/ +/g, " ");

property(
  "a report has at most 24 lines of 100 columns, in order, and omits nothing unannounced",
  fc.property(
    fc.constantFrom("backup" as const, "archive" as const, "disk" as const),
    fc.record({
      count: fc.oneof(fc.nat(3), fc.nat(60)),
      name: fc.oneof(
        fc.stringMatching(/^[a-z]{1,12}$/),
        fc.stringMatching(/^[a-z]{100,230}$/, { size: "max" }),
        fc.constantFrom("請求書".repeat(25), "a\nb\u001bc"),
      ),
    }),
    (source, size) => {
      const report = REPORTS[source](size);
      const { lines, isWhole } = show(report);
      expect(lines.length).toBeLessThanOrEqual(24);
      const widths = lines.map((line) => line.replaceAll(/\p{Script=Han}/gu, "##").length);
      expect(Math.max(...widths)).toBeLessThanOrEqual(100);
      expect(lines.join("")).not.toMatch(/\p{Cc}/u);
      expect(lines[0]).toMatch(/^(restored|recovered)\b/);
      const headings = lines.filter((line) => /^[A-Z][a-z ]+:$/.test(line));
      expect(headings.slice(0, 2)).toEqual(HEADINGS);
      const countSteps = (all: readonly string[]) => all.filter((l) => /^\d\. /.test(l)).length;
      expect(countSteps(lines)).toBe(countSteps(report.lines));
      expect(lines.at(-1)?.endsWith("see FILE")).toBe(!isWhole);
    },
  ),
  { runs: 200, quickRuns: 40 },
);

test("thousands of warnings of one kind hide neither another kind nor the usual losses", () => {
  const report = REPORTS.archive({ count: 2_000, name: "shop" });
  const text = unwrap(show(report).lines);
  expect(text).toContain(MACHINE_WARNING);
  expect(text).toContain('of "shop0" have no record (and 1,999 more)');
  expect(text).toContain("any claims");
  expect(text).toMatch(/For [\d,]+ more warnings and the rest, see FILE$/);
  expect(report.lines).toContain('- raised: "raised/shop1999" from 5 to 9');
});

test("an ordinary report is whole, and says until when leases wait", () => {
  const { lines, isWhole } = show(REPORTS.backup({ count: 1, name: "shop" }));
  expect(isWhole).toBe(true);
  expect(unwrap(lines)).toContain(`leases: until ${new Date(NOW_MS + 300_000).toISOString()}`);
  expect(unwrap(lines)).not.toContain("if you use leases, wait");
});

test("an archive without evidence of a loss gives no warning, and calls no loss certain", () => {
  const { restored } = restore({ count: 0, name: "" }, true);
  const from = { machine: "shop", seed: 1, position: 7 };
  const feeds = [{ clusterId: "new", parentId: "old", seen: [], from, consumers: ["mail"] }];
  const archived = restored.archived && { ...restored.archived, warnings: [] };
  const { sections } = buildRestoreReport({ ...restored, feeds, archived }, "the backup");
  expect(sections.warnings).toEqual([]);
  expect(sections.losses).toContainEqual(expect.stringContaining("consumer mail"));
  expect(sections.losses.filter((loss) => !loss.startsWith("any "))).toEqual([]);
});

test("the operator is told to wait if the servers cannot hold leases back", () => {
  const { tables, restored } = restore({ count: 0, name: "" }, false);
  const successor = { clusterId: "new", node: 1, isSkipRepeated: false };
  const survivor = { tables, uncertain: new Set<string>() };
  const { sections } = buildSuccessorReport(survivor, { ...restored, hold: undefined }, successor);
  expect(sections.steps).toContainEqual(expect.stringContaining("if you use leases, wait until"));
});
