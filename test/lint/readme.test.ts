import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { CHECKS } from "../../scripts/checks/readme/commands.ts";
import { findCommands, ROOT, readFile } from "../support/manual.ts";

const readme = readFile("README.md");
const commands = findCommands(readme);

test("`verify` runs exactly the commands of the README", () => {
  expect(commands, "update scripts/checks/readme/commands.ts").toEqual([...CHECKS.keys()]);
});

test("the README's commands have no comments, quotes or variables, which cmd reads differently", () => {
  const parts = commands.flatMap((command) => command.split(" && "));
  expect(parts.filter((part) => !/^(npm|npx|node) [\w ./:,=-]+$/.test(part))).toEqual([]);
});

test("src/README.md lists exactly the folders of src", () => {
  const folders = readdirSync(join(ROOT, "src"), { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => name);
  const listed = readFile("src/README.md").match(/(?<=`)[\w-]+(?=\/`)/g) ?? [];
  expect(listed.toSorted()).toEqual(folders.toSorted());
});
