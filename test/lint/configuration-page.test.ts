/** Compares docs/reference/configuration.md with the options of the `serve` commands. */
import { readFileSync } from "node:fs";
import type { Command, Option } from "commander";
import { describe, expect, test } from "vitest";
import { createProgram } from "../../src/cli/main.ts";
import { applyConfigFile } from "../../src/cli/options/config.ts";
import { formatDuration } from "../../src/cli/options/values.ts";
import { DEFAULT_LIMITS } from "../../src/oracle/rules/limits.ts";
import { resolveCoreOptions } from "../../src/paxos/core/model/options.ts";

const page = readFileSync(
  new URL("../../docs/reference/configuration.md", import.meta.url),
  "utf8",
);

const core = resolveCoreOptions();

/**
 * These options have no default in commander: a default must never raise a stored limit, and the
 * two timing options exclude each other.
 */
const IMPLIED_DEFAULTS: Readonly<Record<string, number | string>> = {
  "--election-timeout": formatDuration(core.electionTicks * core.tickMs),
  "--tick-interval": formatDuration(core.tickMs),
  "--archive-keep-days": 7,
  "--max-seq-keys": DEFAULT_LIMITS.maxKeys,
  "--max-seq-count": DEFAULT_LIMITS.maxCount,
  "--max-seq-batch-keys": DEFAULT_LIMITS.maxBatchKeys,
  "--max-leases": DEFAULT_LIMITS.maxLeases,
};

/** Every option that a configuration file can set accepts at least one of these values. */
const SAMPLE_VALUES = [true, "1", "1s", "5s", "1h", "127.0.0.1:1", "info", "wal", "builtin"];

interface Row {
  readonly flags: string;
  readonly variable: string | undefined;
  readonly fileKey: string | undefined;
  readonly defaultValue: string | undefined;
}

const program = await createProgram();
const servers = program.commands.find((each) => each.name() === "serve")?.commands ?? [];

test("the serve commands are found", () => {
  expect(servers.map((each) => each.name())).toEqual(expect.arrayContaining(["file", "paxos"]));
});

describe.each(servers.map((command) => [command.name(), command] as const))(
  "docs/reference/configuration.md, for serve %s",
  (name, command) => {
    const headings = ["Options of all servers", `Options of \`serve ${name}\``];
    if (name === "etcd" || name === "postgres") headings.push("Options of servers on a store");
    const text = headings.map(findSection).join("");

    test("lists every option with its variable, file key and default, and no other", async () => {
      const expected: Row[] = [];
      for (const option of command.options) expected.push(await describeOption(command, option));
      expect(sortByFlag(parseRows(text))).toEqual(sortByFlag(expected));
    });

    test("explains every option in its row", () => {
      const explained = [...text.matchAll(/^\| `(--[a-z-]+)[^|]*\|[^|]*\| \S.* \|$/gm)].map(
        ([, flag]) => flag,
      );
      expect(explained.sort()).toEqual(command.options.map(({ long }) => long).sort());
    });
  },
);

function findSection(heading: string): string {
  return page.split(/^## /m).find((section) => section.startsWith(`${heading}\n`)) ?? "";
}

/**
 * A default that is not a single code span, such as "required", has no value. The variable and the
 * file key follow from the flag, unless the row says that they do not exist.
 */
function parseRows(text: string): readonly Row[] {
  return [...text.matchAll(/^\| `(--([a-z-]+)[^`]*)` \|([^|]*)\|(.*)\|$/gm)].map((match) => {
    const [, flags = "", key = "", defaultCell = "", meaning = ""] = match;
    const variable = `TSORACLE_${key.toUpperCase().replaceAll("-", "_")}`;
    return {
      flags,
      variable: /only a flag|no variable/.test(meaning) ? undefined : variable,
      fileKey: /only a flag|no file key/.test(meaning) ? undefined : key,
      defaultValue: /^ `([^`]+)` $/.exec(defaultCell)?.[1],
    };
  });
}

async function describeOption(command: Command, option: Option): Promise<Row> {
  const { flags, long = "", envVar, defaultValueDescription } = option;
  const key = long.slice(2);
  const value: unknown = defaultValueDescription ?? option.defaultValue ?? IMPLIED_DEFAULTS[long];
  return {
    flags,
    variable: envVar,
    fileKey: (await isFileKey(command, key)) ? key : undefined,
    defaultValue: value === undefined ? undefined : String(value),
  };
}

async function isFileKey(command: Command, key: string): Promise<boolean> {
  const attempts = await Promise.allSettled(
    SAMPLE_VALUES.map((value) =>
      applyConfigFile(command, "sample.json", async () =>
        new TextEncoder().encode(JSON.stringify({ [key]: value })),
      ),
    ),
  );
  return attempts.some(({ status }) => status === "fulfilled");
}

function sortByFlag(rows: readonly Row[]): readonly Row[] {
  return rows.toSorted((a, b) => a.flags.localeCompare(b.flags));
}
