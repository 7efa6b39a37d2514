/** docs/reference/configuration.md is generated from the options of the `serve` commands. */
import { expect, test } from "vitest";
import { createConfigurationPage } from "../../scripts/generators/configuration/page.ts";
import { formatRow } from "../../scripts/generators/configuration/rows.ts";
import { createProgram } from "../../src/cli/main.ts";
import { applyConfigFile, hasFileKey } from "../../src/cli/options/config.ts";
import { formatDuration } from "../../src/cli/options/values.ts";
import { DEFAULT_LIMITS } from "../../src/oracle/rules/limits.ts";
import { resolveCoreOptions } from "../../src/paxos/core/model/options.ts";
import { readFile, unwrapPage } from "../support/manual.ts";

const PAGE = "docs/reference/configuration.md";
const page = readFile(PAGE);
const core = resolveCoreOptions();
const program = await createProgram();
const servers = program.commands.find((each) => each.name() === "serve")?.commands ?? [];

/** Every option that a configuration file can set accepts at least one of these values. */
const SAMPLE_VALUES = [true, "1", "1s", "5s", "1h", "127.0.0.1:1", "info", "wal", "builtin"];

test("the page is up to date", async () => {
  expect(page, "run npm run generate").toBe(unwrapPage(PAGE, await createConfigurationPage()));
});

test("the page covers every serve command", () => {
  const covered = [...page.matchAll(/^## Options of `serve (\w+)`/gm)].map(([, name]) => name);
  expect(covered).toEqual(servers.map((each) => each.name()));
});

test.each(servers.map((command) => [command.name(), command] as const))(
  "the sections for serve %s explain each of its options, and no other",
  (name, command) => {
    const headings = ["Options of all servers", `Options of \`serve ${name}\``];
    if (name === "etcd" || name === "postgres") headings.push("Options of servers on a store");
    const rows = page
      .split(/^## /m)
      .filter((section) => headings.some((heading) => section.startsWith(`${heading}\n`)))
      .flatMap((section) => section.match(/^\| `--.*/gm) ?? []);
    const shown = command.options.filter(({ hidden }) => !hidden);
    expect(rows.toSorted()).toEqual(shown.map(formatRow).toSorted());
    expect(command.options.filter(({ description }) => description === "")).toEqual([]);
  },
);

// These options have no default in commander: a default must never raise a stored limit, and the
// two timing options exclude each other.
test.each([
  ["--election-timeout <time>", formatDuration(core.electionTicks * core.tickMs)],
  ["--tick-interval <time>", formatDuration(core.tickMs)],
  ["--archive-keep-days <n>", 7],
  ["--max-seq-keys <n>", DEFAULT_LIMITS.maxKeys],
  ["--max-seq-count <n>", DEFAULT_LIMITS.maxCount],
  ["--max-seq-batch-keys <n>", DEFAULT_LIMITS.maxBatchKeys],
  ["--max-leases <n>", DEFAULT_LIMITS.maxLeases],
])("the help of %s states the default %s", (flags, value) => {
  expect(page).toContain(`| \`${flags}\` | \`${value}\` |`);
});

test("a configuration file can set exactly the options that the page gives a file key", async () => {
  for (const command of servers) {
    for (const option of command.options) {
      const key = option.long?.slice(2) ?? "";
      const attempts = await Promise.allSettled(
        SAMPLE_VALUES.map((value) =>
          applyConfigFile(command, "sample.json", async () =>
            new TextEncoder().encode(JSON.stringify({ [key]: value })),
          ),
        ),
      );
      const isAccepted = attempts.some(({ status }) => status === "fulfilled");
      expect(hasFileKey(option), `serve ${command.name()} --${key}`).toBe(isAccepted);
    }
  }
});
