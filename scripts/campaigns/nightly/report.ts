/** Renders the campaign report as Markdown. */
import { MARKS, type Mark } from "../../../src/paxos/core/marks.ts";
import type { Profile } from "../../../src/testing/cluster/settings.ts";
import { BUSY_RUN, type Figure, REPEAT_EVERY, valuesOf } from "../sim/cluster-run.ts";
import { quantile } from "../sim/distribution.ts";
import type { Chunk, StepResult } from "./results.ts";

export interface Campaign {
  readonly date: string;
  readonly commit: string;
  readonly firstSeed: number;
  readonly command: string;
  readonly machine: string;
  readonly chunks: readonly Chunk[];
  readonly steps: readonly StepResult[];
  /** How often the scenarios of `test/sim` reached each mark. */
  readonly scenarioMarks: ReadonlyMap<Mark, number>;
  /** Describes each part that did not pass. */
  readonly failures: readonly string[];
}

export function campaignPage(campaign: Campaign): string {
  const { date, commit, firstSeed, command, machine, chunks, failures } = campaign;
  const runs = chunks.reduce((sum, chunk) => sum + chunk.runs.length, 0);
  return [
    `# Campaign of ${date}`,
    "",
    `Commit ${commit}, first seed ${firstSeed}, \`${command}\`, ${machine}. ${runs.toLocaleString("en")} runs of clusters, ${failures.length === 0 ? "no violation" : "**FAILED**"}. Every ${REPEAT_EVERY}th seed was run twice and produced the same trace.`,
    "",
    ...listFailures(failures),
    ...(chunks.length > 0 ? [...seedTable(chunks), "", ...markTable(campaign), ""] : []),
    ...campaign.steps.flatMap(({ name, command: how, seconds, output }) => [
      `## ${capitalized(name)}`,
      "",
      `\`${how}\`, ${Math.round(seconds)} s.`,
      "",
      "```text",
      output.trim(),
      "```",
      "",
    ]),
  ].join("\n");
}

/** Returns the marks that neither a seed nor a scenario reached. */
export function missingMarks({
  chunks,
  scenarioMarks,
}: Pick<Campaign, "chunks" | "scenarioMarks">): readonly Mark[] {
  const seeds = totalMarks(chunks);
  return allMarks().filter(
    (name) => (seeds.get(name) ?? 0) === 0 && (scenarioMarks.get(name) ?? 0) === 0,
  );
}

function allMarks(): readonly Mark[] {
  return Object.keys(MARKS) as Mark[];
}

function listFailures(failures: readonly string[]): string[] {
  if (failures.length === 0) return [];
  return ["## Failures", "", ...failures.map((failure) => `- ${failure}`), ""];
}

function seedTable(chunks: readonly Chunk[]): string[] {
  const profiles = [...new Set(chunks.map(({ profile }) => profile))];
  return [
    "## Seeds",
    "",
    `| profile | seeds | runs | events | decided entries, median (99 %) | leader changes, median (99 %) | below ${BUSY_RUN.decided} decided | below ${BUSY_RUN.leaderChanges} leader changes | core seconds | events/s |`,
    "|---|---|---|---|---|---|---|---|---|---|",
    ...profiles.map((profile) =>
      seedRow(
        profile,
        chunks.filter((chunk) => chunk.profile === profile),
      ),
    ),
  ];
}

function seedRow(profile: Profile, chunks: readonly Chunk[]): string {
  const runs = chunks.flatMap((chunk) => chunk.runs);
  const column = (figure: Figure): number[] => valuesOf(figure, runs).toSorted((a, b) => a - b);
  const spread = (figure: Figure): string =>
    `${format(quantile(column(figure), 0.5))} (${format(quantile(column(figure), 0.99))})`;
  const below = (figure: keyof typeof BUSY_RUN): string =>
    format(column(figure).filter((value) => value < BUSY_RUN[figure]).length);
  const events = column("events").reduce((sum, value) => sum + value, 0);
  const seconds = chunks.reduce((sum, chunk) => sum + chunk.seconds, 0);
  const cells = [
    profile,
    seedRanges(chunks),
    format(runs.length),
    format(events),
    spread("decided"),
    spread("leaderChanges"),
    below("decided"),
    below("leaderChanges"),
    format(Math.round(seconds)),
    format(Math.round(events / seconds)),
  ];
  return `| ${cells.join(" | ")} |`;
}

function seedRanges(chunks: readonly Chunk[]): string {
  const ranges: [from: number, end: number][] = [];
  for (const { from, runs } of chunks) {
    const last = ranges.at(-1);
    if (last?.[1] === from) last[1] = from + runs.length;
    else ranges.push([from, from + runs.length]);
  }
  return ranges.map(([from, end]) => `${from} to ${end - 1}`).join(", ");
}

function markTable({ chunks, scenarioMarks }: Campaign): string[] {
  const profiles = [...new Set(chunks.map(({ profile }) => profile))];
  const columns = profiles.map((profile) =>
    totalMarks(chunks.filter((chunk) => chunk.profile === profile)),
  );
  return [
    "## Marks",
    "",
    "How often each mark was reached; `src/paxos/core/marks.ts` explains them.",
    "",
    `| mark | ${profiles.join(" | ")} | scenarios |`,
    `|---|${profiles.map(() => "---|").join("")}---|`,
    ...allMarks().map(
      (name) =>
        `| ${name} | ${[...columns, scenarioMarks].map((counts) => format(counts.get(name) ?? 0)).join(" | ")} |`,
    ),
  ];
}

function totalMarks(chunks: readonly Chunk[]): ReadonlyMap<Mark, number> {
  const total = new Map<Mark, number>();
  for (const { marks } of chunks) {
    for (const [name, count] of Object.entries(marks) as [Mark, number][]) {
      total.set(name, (total.get(name) ?? 0) + count);
    }
  }
  return total;
}

function format(value: number): string {
  return value.toLocaleString("en");
}

function capitalized(name: string): string {
  return name.slice(0, 1).toUpperCase() + name.slice(1);
}
