import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";

const read = (path: string): string =>
  readFileSync(new URL(`../../${path}`, import.meta.url), "utf8");
const docs = read("docs/guides/shared-log.md");

describe("docs/guides/shared-log.md", () => {
  test("has only complete programs as samples, so that the sample test compiles and runs them", () => {
    const samples = [...docs.matchAll(/```ts\n([\s\S]*?)\n```/g)].map(([, sample = ""]) => sample);
    expect(samples.join("\n")).toContain("proposeTogether(");
    for (const sample of samples) expect(sample).toMatch(/^import /m);
    expect(docs).not.toContain("<!-- not run");
  });

  test("has every option of a channel", () => {
    const source =
      read("src/channels/channel.ts")
        .split("export interface ChannelOptions {")[1]
        ?.split("\n}")[0] ?? "";
    const names = [...source.matchAll(/readonly (\w+)\?:/g)].map(([, name = ""]) => name);
    const section = docs.split("\n## Channel options\n")[1]?.split("\n## ")[0] ?? "";
    expect(names).not.toEqual([]);
    expect([...section.matchAll(/^\| `(\w+)` \|/gm)].map(([, name]) => name)).toEqual(names);
  });
});
