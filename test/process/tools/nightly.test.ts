/** A campaign continues where it was stopped, and its report covers all of it. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { Results } from "../../../scripts/campaigns/nightly/results.ts";
import { runNode } from "../../../scripts/campaigns/nightly/run-node.ts";
import { selectProfiles } from "../../../scripts/campaigns/sim/options.ts";
import { isNightly } from "../../support/seeds.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const out = mkdtempSync(join(tmpdir(), "tsoracle-nightly-"));
afterAll(() => rmSync(out, { recursive: true }));

function nightly(...args: readonly string[]): {
  readonly status: number | null;
  readonly stdout: string;
} {
  const all = [
    "--import",
    "tsx",
    "scripts/campaigns/nightly.ts",
    "--minutes",
    "10",
    "--only",
    "seeds",
    "--from",
    "1",
    "--out",
    out,
    ...args,
  ];
  return spawnSync(process.execPath, all, { cwd: root, encoding: "utf8" });
}

function report(): string {
  const [name = ""] = readdirSync(join(out, "campaigns"));
  return readFileSync(join(out, "campaigns", name), "utf8");
}

test("each day has new seeds, and a resumed campaign keeps its own", () => {
  const choose = (campaign: string, date: string, given?: number) =>
    new Results(join(out, campaign)).chooseFirstSeed(given, new Date(date));
  const first = choose("a", "2027-01-01T02:00Z");
  expect(String(first)).toHaveLength(9);
  expect(choose("b", "2027-01-01T23:00Z")).toBe(first);
  expect(choose("c", "2027-01-02T02:00Z")).toBe(first + 100_000);
  expect(choose("a", "2027-01-02T02:00Z")).toBe(first);
  expect(choose("a", "2027-01-02T02:00Z", 7)).toBe(7);
  expect(choose("a", "2027-01-03T02:00Z")).toBe(7);
});

test("the end of the budget stops a part, which is distinguished from a failure", async () => {
  const budget = new AbortController();
  const run = async (code: string) => (await runNode(["-e", code], budget.signal)).status;
  expect(await run("process.exit(0)")).toBe("passed");
  expect(await run("process.exit(1)")).toBe("failed");
  const slow = run("setTimeout(() => {}, 100_000)");
  budget.abort();
  expect(await slow).toBe("overrun");
  expect(await run("process.exit(0)")).toBe("overrun");
});

test.runIf(isNightly)(
  "a campaign skips finished seeds, replaces shorter runs by longer ones, and fails for marks that were not reached",
  () => {
    const first = nightly("--seeds", "1");
    expect(first.stdout).toContain("aimed: seeds 1 to 1\n");
    expect(first.stdout).toMatch(/FAILED: marks that were not reached: .*snapshot-resume/);
    expect(first.status).toBe(1);
    expect(report()).toMatch(/\n\| partitions \| 1 to 1 \| 1 \| [\d,]+ \|/);

    expect(nightly("--seeds", "1").stdout).not.toContain("seeds 1 to");

    expect(nightly("--seeds", "2").stdout).toContain("aimed: seeds 1 to 2\n");
    expect(report()).toMatch(/\n\| partitions \| 1 to 2 \| 2 \| [\d,]+ \|/);
    expect(report()).toContain(` ${2 * selectProfiles(undefined).length} runs of clusters`);
  },
);
