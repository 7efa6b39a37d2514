/** `check-runtimes.ts` repeats these cases on real older releases of Node. */
import { spawnSync } from "node:child_process";
import { posix } from "node:path";
import { expect, test } from "vitest";
import manifest from "../../package.json" with { type: "json" };
import { ROOT } from "../support/manual.ts";

const ENTRY_POINTS = ["", ...Object.keys(manifest.typesVersions["*"])].map((subpath) =>
  posix.join(manifest.name, subpath),
);

/** Runs this Node, but with other values in `process.versions`. */
function runAs(versions: object, ...args: readonly string[]) {
  const disguise = `Object.defineProperty(process, "versions", { value: { ...process.versions, ...${JSON.stringify(versions)} } })`;
  const flags = ["--import", `data:text/javascript,${encodeURIComponent(disguise)}`];
  return spawnSync(process.execPath, [...flags, ...args], { cwd: ROOT, encoding: "utf8" });
}

const REFUSED = { status: 1, stderr: expect.stringMatching(/Node 26\b.*\b25\.9\.0/) };

test.each(ENTRY_POINTS)("%s names Node 26 on an older Node", (entry) => {
  expect(runAs({ node: "25.9.0" }, "--eval", `import "${entry}"`)).toMatchObject(REFUSED);
});

test("so does the command, in one line", () => {
  const ended = runAs({ node: "25.9.0" }, "bin/tsoracle.js", "--version");
  expect(ended).toMatchObject(REFUSED);
  expect(ended.stderr.trimEnd()).not.toContain("\n");
});

test.each([
  { node: "26.0.0" },
  { node: "100.0.0" },
  { node: "24.3.0", bun: "1.5.0" },
  { node: "24.2.0", deno: "2.9.6" },
])("the client loads on %j", (versions) => {
  const ended = runAs(versions, "--eval", 'require("tsoracle/client")');
  expect(ended).toMatchObject({ status: 0, stderr: "" });
});
