/** The Helm chart as users get it from npm, which omits some files, such as symbolic links. */
import { execFileSync } from "node:child_process";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/**
 * Packs `deploy/` with the package's `files`, and unpacks the archive in the empty `folder`. The
 * rest of the package is left out, so that no build is needed.
 * @returns the directory of the unpacked chart
 */
export function packChart(folder: string): string {
  const { name, version, files } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  writeFileSync(join(folder, "package.json"), JSON.stringify({ name, version, files }));
  cpSync(join(root, "deploy"), join(folder, "deploy"), { recursive: true, verbatimSymlinks: true });
  execFileSync("npm", ["pack", "--offline", "--loglevel=error"], { cwd: folder });
  execFileSync("tar", ["xzf", `${name}-${version}.tgz`], { cwd: folder });
  return join(folder, "package/deploy/helm/tsoracle");
}
