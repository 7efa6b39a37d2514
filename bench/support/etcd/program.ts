/** The etcd server, which is built with Go in the user's cache directory. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { CACHE, fail, locateBuild } from "../cache.ts";

const SOURCE = fileURLToPath(new URL("server/", import.meta.url));
const GIVEN = process.env["ETCD"] || undefined;

export const ETCD_SERVER = GIVEN ?? locateBuild("etcd", SOURCE, ["go.mod", "go.sum", "main.go"]);

/** Builds etcd unless it is cached or given. If that fails, prints the reason and exits with 2. */
export function buildEtcd(): void {
  if (GIVEN !== undefined || existsSync(ETCD_SERVER)) return;
  console.error(`building etcd, which takes a few minutes; the result is kept in ${CACHE}`);
  const { error, status } = spawnSync(
    "go",
    ["build", "-trimpath", "-buildvcs=false", "-o", ETCD_SERVER, "."],
    { cwd: SOURCE, stdio: ["ignore", process.stderr, process.stderr] },
  );
  if (error !== undefined) fail(["go is missing: install Go 1.27 or later, or set ETCD"]);
  if (status !== 0) fail(["etcd could not be built: fix the error above, or set ETCD"]);
}
