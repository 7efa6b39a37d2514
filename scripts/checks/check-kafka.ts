/**
 * Runs the cases of `kafka/cases.ts` on three real brokers of the newest and the oldest supported
 * Kafka. It installs Kafka and its client in a temporary folder, and needs a build, Linux on x64,
 * Maven, Java and micromamba.
 *
 *     npx tsx scripts/checks/check-kafka.ts [PATTERN]   # only the cases whose name matches PATTERN
 *         --kafka VERSION                        # only this release of Kafka
 *         --folder DIRECTORY                     # keeps the installations there, for the next run
 */
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { root, run, writeFiles } from "./package/user.ts";

/** docs/reference/platforms.md names these versions. */
const KAFKA = ["4.1.1", "3.5.2"];
const PACKAGES = ["@platformatic/kafka@2.15.0", "@aws-sdk/client-s3@3.1199.0"];
const COPIED_BACKENDS_CLIENT = "@platformatic/kafka@1.35.0";
/** Earlier releases cannot serve S3. */
const RCLONE = "rclone>=1.73";
const SOURCES = [
  "package.json",
  "dist",
  "src",
  "examples",
  "scripts/checks/kafka",
  "docs/guides/kafka.md",
  "test/support",
  "test/fixtures/tls",
];

const { values: flags, positionals: patterns } = parseArgs({
  allowPositionals: true,
  options: {
    kafka: { type: "string", multiple: true, default: KAFKA },
    folder: { type: "string" },
  },
});
const folder = resolve(flags.folder ?? mkdtempSync(join(tmpdir(), "tsoracle-kafka-check-")));
/** A copy of the checkout with the current client. */
const current = join(folder, "current");
/** The package with the old client, and a user's copy of the example backend of 0.5.0. */
const copied = join(folder, "copied");
try {
  if (!existsSync(join(folder, "node_modules"))) install();
  copySources();
  checkTypes();
  for (const version of flags.kafka) runCases(version);
} finally {
  if (flags.folder === undefined) rmSync(folder, { recursive: true });
}

function install(): void {
  installPackages(current, PACKAGES);
  installPackages(copied, [COPIED_BACKENDS_CLIENT]);
  const channel = ["-c", "conda-forge", "--override-channels"];
  run(folder, "micromamba", ["create", "-y", "-q", "-p", join(folder, "s3"), ...channel, RCLONE]);
  // Both copies find every other package in the checkout.
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"));
}

function installPackages(project: string, packages: readonly string[]): void {
  writeFiles(project, { "package.json": "{}" });
  run(project, "npm", ["install", "--ignore-scripts", "--prefer-offline", ...packages]);
}

function copySources(): void {
  for (const path of SOURCES) copy(path, current);
  for (const path of ["package.json", "dist"]) copy(path, copied);
  run(copied, "tar", ["-xzf", join(root, "test/fixtures/kafka-backend-0.5.0.tgz")]);
}

function copy(path: string, project: string): void {
  rmSync(join(project, path), { recursive: true, force: true });
  cpSync(join(root, path), join(project, path), {
    recursive: true,
    filter: (file) => basename(file) !== "uninstalled.d.ts",
  });
}

function checkTypes(): void {
  const include = [
    "src/backends/logs/kafka",
    "scripts/checks/kafka",
    "examples/bring-your-own-log",
  ];
  const config = { extends: join(root, "tsconfig.json"), include };
  writeFiles(current, { "tsconfig.json": JSON.stringify(config) });
  run(current, process.execPath, [join(root, "node_modules/typescript/bin/tsc")]);
}

function runCases(version: string): void {
  const filters = patterns.map((pattern) => `--test-name-pattern=${pattern}`);
  const { status } = spawnSync(
    process.execPath,
    [
      "--import=tsx",
      "--test-reporter=spec",
      ...filters,
      "scripts/checks/kafka/cases.ts",
      version,
      folder,
    ],
    { cwd: current, stdio: "inherit" },
  );
  console.log(`Kafka ${version}: ${status === 0 ? "ok" : "FAILED"}`);
  if (status !== 0) process.exitCode = 1;
}
