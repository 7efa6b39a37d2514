/**
 * The package of the previous release, to run alongside the present build. It contains only what is
 * needed to run it: no sources, types or `dist/testing`.
 */

import { existsSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { unpack } from "../disk/unpack.ts";

const RELEASES = fileURLToPath(new URL("../../fixtures/released", import.meta.url));
const INSTALLED = fileURLToPath(new URL("../../../node_modules", import.meta.url));

/** The release that users upgrade from. `check-release.ts` compares it with the changelog. */
export const PREVIOUS_RELEASE = "0.12.0";

/**
 * Unpacks the release into an empty directory, with links to its dependencies. Returns its command.
 *
 * @throws Error where one of them is not installed in the version that the build pins.
 */
export function unpackReleasedBuild(directory: string): string {
  unpack(join(RELEASES, PREVIOUS_RELEASE, "tsoracle.tgz"), directory);
  const root = join(directory, "package");
  const { dependencies }: { readonly dependencies: Readonly<Record<string, string>> } = JSON.parse(
    readFileSync(join(root, "package.json"), "utf8"),
  );
  for (const [name, version] of Object.entries(dependencies)) {
    const link = join(root, "node_modules", name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(folderOf(name, version), link);
  }
  return join(root, "bin/tsoracle.js");
}

/** Installs the clients of PostgreSQL and JetStream, which are optional, for an unpacked release. */
export function linkLogClients(command: string): void {
  for (const name of ["pg", "@nats-io"]) {
    symlinkSync(join(INSTALLED, name), join(command, "../../node_modules", name));
  }
}

/** Returns the URL of a file in `dist`, such as `app/index.js`, of the release with this command. */
export function locateModule(command: string, file: string): string {
  return pathToFileURL(join(command, "../../dist", file)).href;
}

/**
 * A wrapper for `StartOptions` that gets `node`, the present command and its arguments, and runs
 * `command` instead.
 */
export function runInstead(command: string): readonly string[] {
  const script = 'node=$1; shift 2; exec "$node" "$0" "$@"';
  return ["sh", "-c", script, command];
}

function folderOf(name: string, version: string): string {
  const alias = `${name}-${version}`;
  const found = [name, alias].find((each) => installedVersion(each) === version);
  if (found !== undefined) return join(INSTALLED, found);
  const present = installedVersion(name) ?? "no version of it";
  throw new Error(
    `the released build needs ${name} ${version}, but ${present} is installed. Keep the old ` +
      `version as an alias: npm install --save-dev --save-exact ${alias}@npm:${name}@${version}`,
  );
}

function installedVersion(name: string): string | undefined {
  const manifest = join(INSTALLED, name, "package.json");
  return existsSync(manifest) ? JSON.parse(readFileSync(manifest, "utf8")).version : undefined;
}
