import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";

const read = (path: string): string =>
  readFileSync(new URL(`../../${path}`, import.meta.url), "utf8");
const docs = read("docs/guides/shared-log.md");
const linesOf = (text: string): string[] => text.split("\n").map((line) => line.trim());

describe("docs/guides/shared-log.md", () => {
  test("has samples whose lines are in the example, in order, so that they are compiled and run", () => {
    const samples = [...docs.matchAll(/```ts\n([\s\S]*?)\n```/g)].map(([, sample = ""]) => sample);
    expect(samples.length).toBeGreaterThan(3);
    for (const sample of samples) {
      let rest = linesOf(read("examples/paxos-piggyback.ts"));
      for (const line of linesOf(sample)) {
        expect(rest, `within ${sample}`).toContain(line);
        rest = rest.slice(rest.indexOf(line) + 1);
      }
    }
  });

  test("has every option of a channel", () => {
    const source =
      read("src/channels/channel.ts")
        .split("export interface ChannelOptions {")[1]
        ?.split("\n}")[0] ?? "";
    const names = [...source.matchAll(/readonly (\w+)\?:/g)].map(([, name = ""]) => name);
    const table = docs.split("| option | default | |")[1]?.split("\n\n")[0] ?? "";
    expect(
      [...table.matchAll(/^\|([^|]*)/gm)].flatMap(([, cell = ""]) =>
        [...cell.matchAll(/`(\w+)`/g)].map(([, name]) => name),
      ),
    ).toEqual(names);
  });
});
