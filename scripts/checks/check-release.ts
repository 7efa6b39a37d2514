/**
 * Checks that a tag, the package, the chart and the changelog name the same version, and that the
 * tests upgrade from the release before it. It has no dependencies, so Node runs it in a fresh
 * checkout.
 *
 *     npx tsx scripts/checks/check-release.ts v1.2.3
 *     npm version 1.2.3    # runs this script with --write, which copies the version of package.json
 */
import { readFileSync, writeFileSync } from "node:fs";
import { PREVIOUS_RELEASE } from "../../test/support/processes/released-build.ts";

const CHART = "deploy/helm/tsoracle/Chart.yaml";
const PLACES: readonly (readonly [file: string, what: string, pattern: RegExp])[] = [
  ["package.json", "the version", /"version": "(.+)"/],
  ["package-lock.json", "the version", /"version": "(.+)"/],
  ["src/lib/base/version.ts", "VERSION", /VERSION = "(.+)"/],
  [CHART, "version", /^version: "?([^"\s]+)/m],
  [CHART, "appVersion", /^appVersion: "?([^"\s]+)/m],
  ["CHANGELOG.md", "the first heading", /^## (\S+)/m],
];

const locate = (file: string): URL => new URL(`../../${file}`, import.meta.url);
const read = (file: string): string => readFileSync(locate(file), "utf8");

let tag = process.argv[2] ?? "";
if (tag === "--write") {
  const { version } = JSON.parse(read("package.json"));
  tag = `v${version}`;
  const heading = `## ${version} (${new Date().toISOString().slice(0, 10)})`;
  for (const [file, , pattern] of PLACES) {
    writeFileSync(
      locate(file),
      file === "CHANGELOG.md"
        ? read(file).replace("## Unreleased", heading)
        : read(file).replace(pattern, (line, found) => line.replace(found, version)),
    );
  }
}
const version = /^v(\d+\.\d+\.\d+)$/.exec(tag)?.[1];
const problems =
  version === undefined
    ? [`the tag "${tag}" must have the form v1.2.3`]
    : PLACES.flatMap(([file, what, pattern]) => {
        const found = pattern.exec(read(file))?.[1] ?? "missing";
        return found === version ? [] : [`${file}: ${what} is ${found}, but the tag is ${tag}`];
      });
const previous = read("CHANGELOG.md").match(/(?<=^## )\S+/gm)?.[1];
if (previous !== PREVIOUS_RELEASE) {
  problems.push(
    `the tests upgrade from ${PREVIOUS_RELEASE}, but the previous release in CHANGELOG.md is ` +
      `${previous}: add its package, as the last release step in CONTRIBUTING.md describes`,
  );
}
for (const problem of problems) console.error(problem);
process.exitCode = problems.length === 0 ? 0 : 1;
