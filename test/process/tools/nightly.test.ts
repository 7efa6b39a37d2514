/** A campaign continues where it was stopped, and its report covers all of it. */
import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { Results } from "../../../scripts/campaigns/nightly/results.ts";
import { runNode } from "../../../scripts/campaigns/nightly/run-node.ts";
import { selectProfiles } from "../../../scripts/campaigns/sim/options.ts";
import { MARKS } from "../../../src/paxos/core/marks.ts";
import { isNightly } from "../../support/seeds.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const out = mkdtempSync(join(tmpdir(), "tsoracle-nightly-"));
afterAll(() => rmSync(out, { recursive: true }));

function runScript(
  name: string,
  args: readonly string[],
  env = process.env,
): SpawnSyncReturns<string> {
  const all = ["--import", "tsx", `scripts/campaigns/${name}.ts`, ...args];
  return spawnSync(process.execPath, all, { cwd: root, encoding: "utf8", env });
}

function nightly(...args: readonly string[]): SpawnSyncReturns<string> {
  const seeds = ["--minutes", "10", "--only", "seeds", "--from", "1"];
  return runScript("nightly", [...seeds, "--out", out, ...args]);
}

function report(folder = out): string {
  const [name = ""] = readdirSync(join(folder, "campaigns"));
  return readFileSync(join(folder, "campaigns", name), "utf8");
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

test("a campaign continues after a failed part, and repeats only that part when it is resumed", () => {
  const folder = join(out, "failing");
  const parts = ["--only", "oldest nats-server,fuzz app-commands"];
  const args = [...parts, "--executions", "1", "--from", "1", "--out", folder];
  // The first part fails because it does not find Go.
  const env = { ...process.env, PATH: folder };
  const first = runScript("nightly", args, env);
  expect(first.stdout).toMatch(/^oldest nats-server: .*\nfuzz app-commands: /m);
  expect(first.status).toBe(1);

  const resumed = runScript("nightly", args, env);
  expect(resumed.stdout).toContain("FAILED: oldest nats-server\n");
  expect(resumed.stdout).not.toContain("fuzz app-commands");
  expect(resumed.status).toBe(1);
  expect(report(folder)).toContain("## Failures\n\n- oldest nats-server\n\n");
  expect(report(folder)).toContain("## Fuzz app-commands");
});

test("the report names the part that overran and the parts that were not started", () => {
  const folder = join(out, "overrun");
  const { status } = runScript("nightly", ["--only", "scopes", "--budget", "0", "--out", folder]);
  expect(status).toBe(1);
  expect(report(folder)).toContain('ran out during "scopes"');
  expect(report(folder)).toContain('ran out before "scopes with changes" started');
  expect(report(folder)).not.toContain("no violation");
});

test("a campaign without any part does not pass", () => {
  const { status, stderr } = runScript("nightly", ["--only", "soaks", "--out", join(out, "empty")]);
  expect(stderr).toContain("--only soaks matches no part");
  expect(status).toBe(2);
});

test("a search passes only if it finishes", () => {
  const scope = ["--scope", "two-ballots+join"];
  const stopped = runScript("scopes", [...scope, "--minutes", "0"]);
  expect(stopped.status).toBe(1);
  expect(stopped.stdout).toContain("FAILED: two-ballots+join (out of time)");

  const finished = runScript("scopes", scope);
  expect(finished.status).toBe(0);
  expect(finished.stdout).toContain("1 of 1 scopes were explored completely");
});

test.runIf(isNightly)(
  "a campaign skips finished seeds, replaces shorter runs by longer ones, and fails for marks that were not reached",
  () => {
    const first = nightly("--seeds", "1");
    expect(first.stdout).toContain("aimed: seeds 1 to 1\n");
    // Which marks a single seed misses changes with the simulator.
    const [, missed = ""] = /FAILED: marks that were not reached: (.+)/.exec(first.stdout) ?? [];
    expect(Object.keys(MARKS)).toEqual(expect.arrayContaining(missed.split(", ")));
    expect(first.status).toBe(1);
    expect(report()).toMatch(/\n\| partitions \| 1 to 1 \| 1 \| [\d,]+ \|/);

    expect(nightly("--seeds", "1").stdout).not.toContain("seeds 1 to");

    expect(nightly("--seeds", "2").stdout).toContain("aimed: seeds 1 to 2\n");
    expect(report()).toMatch(/\n\| partitions \| 1 to 2 \| 2 \| [\d,]+ \|/);
    expect(report()).toContain(` ${2 * selectProfiles(undefined).length} runs of clusters`);
  },
);

test("a campaign that has no time left still simulates every profile", () => {
  const args = ["--minutes", "0", "--only", "seeds", "--seeds", "1", "--from", "1"];
  const { stdout } = runScript("nightly", [...args, "--out", join(out, "short")]);
  const simulated = stdout.match(/^\S+(?=: seeds 1 to 1$)/gm) ?? [];
  expect(simulated.toSorted()).toEqual(selectProfiles(undefined).toSorted());
});
