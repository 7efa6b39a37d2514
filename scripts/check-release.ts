/**
 * Checks that a tag, the package, the chart and the changelog name the same version. It has no
 * dependencies, so Node 24 runs it in a fresh checkout.
 *
 *     npx tsx scripts/check-release.ts v0.1.0
 */
import { readFileSync } from "node:fs";

const CHART = "deploy/helm/tsoracle/Chart.yaml";
const PLACES: readonly (readonly [file: string, what: string, pattern: RegExp])[] = [
  ["package.json", "the version", /"version": "(.+)"/],
  ["package-lock.json", "the version", /"version": "(.+)"/],
  ["src/base/version.ts", "VERSION", /VERSION = "(.+)"/],
  [CHART, "version", /^version: "?([^"\s]+)/m],
  [CHART, "appVersion", /^appVersion: "?([^"\s]+)/m],
  ["CHANGELOG.md", "the first heading", /^## (\S+)/m],
];

const tag = process.argv[2] ?? "";
const version = /^v(\d+\.\d+\.\d+)$/.exec(tag)?.[1];
const problems =
  version === undefined
    ? [`the tag "${tag}" must have the form v1.2.3`]
    : PLACES.flatMap(([file, what, pattern]) => {
        const text = readFileSync(new URL(`../${file}`, import.meta.url), "utf8");
        const found = pattern.exec(text)?.[1] ?? "missing";
        return found === version ? [] : [`${file}: ${what} is ${found}, but the tag is ${tag}`];
      });
for (const problem of problems) console.error(problem);
process.exitCode = problems.length === 0 ? 0 : 1;
