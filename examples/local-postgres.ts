/** Runs a temporary PostgreSQL server with default settings, for an example or a benchmark. */
import { execFileSync } from "node:child_process";
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { freePorts } from "./free-ports.ts";

export interface LocalPostgres {
  readonly url: string;
  /** Stops the server without a checkpoint, and starts it again, so that it runs crash recovery. */
  crashAndRestart(): void;
}

/** Debian does not put PostgreSQL's server programs on the PATH. */
const VERSIONS = "/usr/lib/postgresql";

/** The server is stopped, and its files are removed, when this process exits. */
export async function startLocalPostgres(
  settings = "",
  chosenPort?: number,
): Promise<LocalPostgres> {
  const directory = mkdtempSync(join(tmpdir(), "tsoracle-postgres-"));
  const data = join(directory, "data");
  const options = { ...handOver(directory), cwd: directory };
  const pgCtl = (...args: readonly string[]): void =>
    void execFileSync(findPgCtl(), ["--pgdata", data, "--silent", ...args], options);
  process.on("SIGINT", () => process.exit(130));
  process.on("SIGTERM", () => process.exit(143));
  process.on("exit", () => {
    if (existsSync(join(data, "postmaster.pid"))) pgCtl("stop", "--mode", "immediate");
    rmSync(directory, { recursive: true });
  });
  pgCtl("initdb", "-o", "--username postgres --auth trust --no-sync");
  const port = chosenPort ?? (await freePorts(1))[0];
  const start = ["--log", "log", "-o", `-h 127.0.0.1 -p ${port} -k '' ${settings}`];
  pgCtl("start", ...start);
  return {
    url: `postgres://postgres@127.0.0.1:${port}/postgres`,
    crashAndRestart: () => pgCtl("restart", "--mode", "immediate", ...start),
  };
}

function findPgCtl(): string {
  const versions = existsSync(VERSIONS) ? readdirSync(VERSIONS) : [];
  const found = [
    ...(process.env["PATH"] ?? "").split(delimiter),
    ...versions.sort((a, b) => Number(b) - Number(a)).map((each) => join(VERSIONS, each, "bin")),
  ]
    .map((folder) => join(folder, "pg_ctl"))
    .find((path) => existsSync(path));
  if (found === undefined) throw new Error("pg_ctl is not on the PATH: install PostgreSQL");
  return found;
}

/** PostgreSQL refuses to run as root, so under root it runs as the user `postgres`. */
function handOver(directory: string): { readonly uid?: number; readonly gid?: number } {
  if (process.getuid?.() !== 0) return {};
  const id = (flag: string): number => Number(execFileSync("id", [flag, "postgres"]).toString());
  const uid = id("-u");
  const gid = id("-g");
  chownSync(directory, uid, gid);
  return { uid, gid };
}
