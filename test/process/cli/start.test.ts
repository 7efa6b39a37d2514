/** The command starts in half the time if it loads the server and the log only to run them. */
import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";

const MAIN = new URL("../../../dist/cli/main.js", import.meta.url);

test("the command loads no packages but those that read its arguments", () => {
  const program = `
    import Module from "node:module";
    await import(${JSON.stringify(MAIN)});
    console.log(Object.keys(Module._cache).join("\\n"));`;
  const loaded = execFileSync(process.execPath, ["--input-type=module", "-e", program], {
    encoding: "utf8",
  });
  const packages = loaded.matchAll(/node_modules\/((?:@[^/]+\/)?[^/]+)\//g);
  expect([...new Set(Array.from(packages, ([, name]) => name))]).toEqual([
    "commander",
    "fastest-levenshtein",
  ]);
});
