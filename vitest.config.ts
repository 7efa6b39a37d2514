import { defineConfig } from "vitest/config";
import { DefaultReporter, JsonReporter, type TestModule } from "vitest/node";

/** In-process tests that take too long for `npm test`. `verify` reports the time of each file. */
const SLOW = [
  // Searches of every state, crash point or damage.
  "sim/{scopes,forming-scopes,journal-crashes,journal-damage,move-from,wal-crashes}",
  "sim/file-driver-durability",
  // Simulations of whole clusters.
  "sim/{cluster,stack,machine,first-claim,exclusive-leases,stalled-lanes,silent-leader}",
  "sim/app/{partitions,turns,vanished-clients,*.property}",
  "sim/{failover.property,host-log.property,replica-commands.property}",
  "unit/paxos/{recorder,log-conformance,snapshots/node-snapshots}",
  "unit/paxos/storage/{conformance,replaced-directory}",
  "unit/{stores/etcd-chain.property,server/session-eviction}",
  // These wait for time limits in real time.
  "unit/app/remote/time-limits",
  // The tests of the test kit.
  "unit/testing/*",
].map((name) => `test/${name}.test.ts`);

/** Process tests that run one at a time. A test that only needs its port kept uses `reservePorts`. */
const ALONE = [
  // These put nodes under load, and depend on their progress or on short time limits.
  ...["cluster/chaos", "cluster/full-heap", "cluster/paused-leader", "cluster/power"],
  ...["cluster/replace-members", "cluster/rolling-restart", "cluster/rolling-tls"],
  ...["cluster/slow-commands", "cluster/stalled-lane", "compat/rolling-update"],
  ...["serve/closing", "serve/failpoints", "serve/floods", "serve/kill"],
  // The command chooses its own ports, and must find them free again after a restart.
  "cli/cluster",
].map((name) => `test/process/${name}.test.ts`);

/**
 * The timeouts here and below catch only hangs: two files share two cores of a machine that may be
 * busy. Files share a process, because loading the sources for each took a third of the time.
 */
const inProcess = { testTimeout: 60_000, isolate: false, sequence: { groupOrder: 1 } };

const processes = {
  testTimeout: 120_000,
  hookTimeout: 60_000,
  expect: { poll: { timeout: 30_000 } },
};
const withPrograms = { ...processes, globalSetup: "test/support/processes/programs.ts" };

/**
 * Lists only the files that fail. Unlike the `minimal` reporter, it shows progress on a terminal,
 * and does not hide what a passing test logs.
 */
class QuietReporter extends DefaultReporter {
  protected override printTestModule(file: TestModule): void {
    if (file.state() === "failed") super.printTestModule(file);
  }
}

/** `npm test` passes `--mode quick`. CONTRIBUTING.md describes the tiers. */
export default defineConfig(({ mode }) => {
  const isQuick = mode === "quick";
  const project = (name: string, options: object) => ({
    test: {
      name,
      include: [`test/${name}/**/*.test.ts`],
      env: { TEST_TIER: isQuick ? "quick" : "full" },
      tags: [{ name: "seeded", description: "shorter, and with a fixed seed, in `npm test`" }],
      ...options,
    },
  });
  const quick = [
    project("unit", { ...inProcess, exclude: SLOW }),
    project("sim", { ...inProcess, exclude: SLOW }),
    project("smoke", { ...processes, sequence: { groupOrder: 1 } }),
  ];
  // scripts/verify.ts names each project.
  const others = [
    project("lint", inProcess),
    project("slow", { ...inProcess, include: SLOW }),
    // These tests wait for a third of their time, so they get one worker more than there are cores.
    project("process", { ...withPrograms, exclude: ALONE, maxWorkers: 3 }),
    // Examples restart nodes on their ports, so they run apart from the process tests.
    project("examples", { ...processes, sequence: { groupOrder: 1 } }),
    project("process-alone", {
      ...withPrograms,
      include: ALONE,
      fileParallelism: false,
      sequence: { groupOrder: 2 },
    }),
  ];
  // One worker for each core of the smallest machine: by default, vitest keeps a core for itself.
  const maxWorkers = 2;
  if (!isQuick) return { test: { maxWorkers, projects: [...quick, ...others] } };

  // `verify` cannot add arguments to the README's command.
  const outputFile = process.env["QUICK_TEST_REPORT"];
  const json = outputFile === undefined ? [] : [new JsonReporter({ outputFile })];
  return { test: { maxWorkers, projects: quick, reporters: [new QuietReporter(), ...json] } };
});
