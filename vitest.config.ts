import { defineConfig } from "vitest/config";

const project = (name: string, extra: object = {}) => ({
  test: { name, include: [`test/${name}/**/*.test.ts`], ...extra },
});

/**
 * Process tests that need the machine for themselves: they kill and pause nodes under load, or
 * start a process again on a port that is not reserved, which another test could take meanwhile.
 * They take longer than all others: `npm run verify` runs them.
 */
const ALONE = [
  ...["bench", "cli/cluster", "serve-paxos", "serve-file", "cli/status", "client"],
  ...["closing", "cluster/chaos", "outside", "power", "enable-failpoints"],
  ...["failpoints", "floods", "kill", "misuse", "log/snapshots", "sequences"],
  ...["paused-leader", "raised-limits", "rolling-restart", "rolling-tls", "rolling-update"],
  ...["prometheus", "set-addresses", "etcd/chaos", "etcd/store", "admin", "replace-members"],
].map((name) => `test/process/**/${name}.test.ts`);

/** Real processes share two cores and a disk: only a hang meets these deadlines. */
const processes = {
  globalSetup: "test/support/processes/programs.ts",
  testTimeout: 120_000,
  hookTimeout: 60_000,
  expect: { poll: { timeout: 30_000 } },
};

/** Examples start nodes again on their ports. Tests without ports may run beside them. */
const withoutPorts = { sequence: { groupOrder: 1 } };

export default defineConfig({
  test: {
    // One for each core of the smallest machine: left alone it would keep a core for itself.
    maxWorkers: 2,
    projects: [
      // Two files share two cores, on machines that others use as well: here, too, only a hang
      // meets a deadline. Files share a process one after the other: to load the sources anew for
      // each took a third of the time.
      project("lint", { ...withoutPorts, testTimeout: 60_000, isolate: false }),
      project("unit", { ...withoutPorts, testTimeout: 60_000, isolate: false }),
      project("sim", { ...withoutPorts, testTimeout: 60_000, isolate: false }),
      project("smoke", processes),
      project("process", { ...processes, exclude: ALONE }),
      project("process-alone", {
        ...processes,
        include: ALONE,
        fileParallelism: false,
        sequence: { groupOrder: 2 },
      }),
      project("examples", { ...withoutPorts, testTimeout: 120_000 }),
    ],
  },
});
