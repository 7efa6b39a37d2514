/**
 * Finds the third-party programs that benchmarks compare against. Missing programs are installed
 * from Debian packages if permissions allow.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";

/** Debian does not put PostgreSQL's server programs on the PATH. */
const POSTGRES_VERSIONS = "/usr/lib/postgresql";

/**
 * @returns the paths of `programs`, or undefined, after printing the reason, if they cannot be
 * installed.
 */
export function programsOf(
  what: string,
  programs: readonly string[],
  packages: readonly string[],
): readonly string[] | undefined {
  const there = find(programs);
  if (there !== undefined) return there;
  try {
    execFileSync("apt-get", ["install", "-y", "-qq", "--no-install-recommends", ...packages], {
      env: { ...process.env, DEBIAN_FRONTEND: "noninteractive" },
      stdio: "ignore",
    });
  } catch {
    // The failure is reported below, as it is for packages that lack the programs.
  }
  const installed = find(programs);
  if (installed === undefined) {
    console.log(
      JSON.stringify({
        line: "skipped",
        what,
        why: `${programs.join(", ")} are not all installed, and installing ${packages.join(", ")} failed`,
      }),
    );
  }
  return installed;
}

function find(programs: readonly string[]): readonly string[] | undefined {
  const versions = existsSync(POSTGRES_VERSIONS)
    ? readdirSync(POSTGRES_VERSIONS).sort((a, b) => Number(b) - Number(a))
    : [];
  const folders = [
    ...(process.env["PATH"] ?? "").split(":"),
    ...versions.map((version) => join(POSTGRES_VERSIONS, version, "bin")),
  ];
  const found = programs.map((name) =>
    folders.map((folder) => join(folder, name)).find((path) => existsSync(path)),
  );
  return found.every((path) => path !== undefined) ? found : undefined;
}
