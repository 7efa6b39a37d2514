/**
 * Runs text scenarios. Each block has commands, a `----` line and the expected output. Blank lines
 * separate blocks, and `#` starts a comment. With UPDATE=1, the file is rewritten with the actual
 * output, so review the diff before you commit it.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";

interface Block {
  readonly comments: readonly string[];
  readonly commands: readonly string[];
}

/** All scenarios of `test/sim/paxos/scenarios`, by folder and name. */
export function listScenarios(): readonly { readonly name: string; readonly file: URL }[] {
  const folder = new URL("../sim/paxos/scenarios/", import.meta.url);
  return readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".txt"))
    .map((path) => ({ name: path.replace(/\.txt$/, ""), file: new URL(path, folder) }));
}

/** @returns the file's contents, and the same scenario with the actual output */
export function runScenario(
  file: URL,
  run: (command: readonly string[]) => string,
): { readonly written: string; readonly happened: string } {
  const written = readFileSync(file, "utf8");
  const blocks = parse(written);
  const happened = blocks
    .map(({ comments, commands }) => {
      const output = commands
        .map((command) => run(command.split(/\s+/)))
        .filter((text) => text !== "")
        .join("\n");
      return [...comments, ...commands, "----", ...(output === "" ? [] : [output])].join("\n");
    })
    .join("\n\n");
  if (process.env["UPDATE"] === "1") writeFileSync(file, `${happened}\n`);
  return { written: written.trimEnd(), happened };
}

function parse(text: string): readonly Block[] {
  return text
    .trimEnd()
    .split(/\n{2,}/)
    .map((block) => {
      const lines = block.split("\n");
      const rule = lines.indexOf("----");
      const before = rule < 0 ? lines : lines.slice(0, rule);
      return {
        comments: before.filter((line) => line.startsWith("#")),
        commands: before.filter((line) => !line.startsWith("#")),
      };
    });
}
