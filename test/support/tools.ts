/** Programs that some tests need besides Node. `.ci/run` installs all of them. */
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { messageOf } from "../../src/lib/base/errors.ts";
import { checkRocksBinding } from "../../src/paxos/storage/rocksdb/thread.ts";

export const ETCD = process.env["ETCD"] ?? "/usr/bin/etcd";
export const CHROMIUM = process.env["CHROMIUM"] ?? "/usr/bin/chromium";

/** Where `.ci/run` and `scripts/checks/check-deploy.ts` install helm if the system has none. */
const HELM_FOLDER = new URL("../../node_modules/.cache/check-deploy/helm/bin", import.meta.url);
/** Where `.ci/run` installs nats-server. It precedes Debian's, which is too old. */
const NATS_FOLDER = new URL("../../node_modules/.cache/nats", import.meta.url);
/** Debian keeps PostgreSQL's server programs out of the `PATH`, in a folder for each release. */
const POSTGRES_RELEASES = "/usr/lib/postgresql";
const POSTGRES_FOLDERS = (existsSync(POSTGRES_RELEASES) ? readdirSync(POSTGRES_RELEASES) : [])
  .sort((one, other) => Number(other) - Number(one))
  .map((release) => join(POSTGRES_RELEASES, release, "bin"))
  .filter((folder) => existsSync(join(folder, "postgres")));
/** An environment in which helm, nats-server, PostgreSQL and PgBouncer are found. */
export const TOOLS_ENV = {
  ...process.env,
  PATH: [
    process.env["NATS_FOLDER"] ?? fileURLToPath(NATS_FOLDER),
    process.env["PATH"],
    fileURLToPath(HELM_FOLDER),
    ...POSTGRES_FOLDERS,
    "/usr/sbin",
  ].join(delimiter),
};
/** An environment in which curl uses neither a proxy nor the user's configuration file. */
export const CURL_ENV = {
  PATH: process.env["PATH"],
  CURL_HOME: "/nonexistent",
  HOME: "/nonexistent",
};

/** For each tool, a command that ends with 0 if it is installed. */
const PROBES = {
  chromium: [CHROMIUM, "--version"],
  curl: ["curl", "--version"],
  etcd: [ETCD, "--version"],
  etcdctl: ["etcdctl", "--help"],
  helm: ["helm", "version"],
  "nats-server": ["nats-server", "--version"],
  pgbouncer: ["pgbouncer", "--version"],
  postgres: ["postgres", "--version"],
  prometheus: ["prometheus", "--version"],
  promtool: ["promtool", "--version"],
  rclone: ["rclone", "version"],
  strace: ["strace", "-V"],
} as const;

/**
 * For `skipIf`: returns whether one of the tools is missing, and then prints its name.
 * @throws Error instead if `CI` is `true`, so that CI never skips these tests.
 */
export function isMissing(...tools: readonly (keyof typeof PROBES)[]): boolean {
  const missing = tools.filter((tool) => {
    const [program, flag] = PROBES[tool];
    return spawnSync(program, [flag], { env: TOOLS_ENV, stdio: "ignore" }).status !== 0;
  });
  return missing.length > 0 && allowSkipping(`not installed: ${missing.join(", ")}`);
}

/** Like `isMissing`, for the RocksDB package, which must also work on this processor. */
export function isRocksdbMissing(): Promise<boolean> {
  return checkRocksBinding().then(
    () => false,
    (error: unknown) => allowSkipping(messageOf(error)),
  );
}

function allowSkipping(reason: string): true {
  if (process.env["CI"] === "true") {
    throw new Error(`${reason}. With CI=true, tests must not be skipped for a missing tool`);
  }
  process.stderr.write(`${reason}. The tests that need this are skipped\n`);
  return true;
}
