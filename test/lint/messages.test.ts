import { expect, test } from "vitest";
import { readSource, sourceFiles } from "./modules.ts";

const SRC = new URL("../../src/", import.meta.url);

test("no message names a script of this repository, which users do not have", () => {
  const found = sourceFiles(SRC).flatMap((file) =>
    readSource(SRC, file)
      .split("\n")
      .filter((line) => /npm (run|test)\b|\bscripts\//.test(line) && !/^\s*(\/?\*|\/\/)/.test(line))
      .map((line) => `${file}: ${line.trim()}`),
  );
  expect(found).toEqual([]);
});
