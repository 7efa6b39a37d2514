/**
 * Finds the third-party programs: h2load, the Rust tsoracle server, and a caller for its client.
 * The last two are built with cargo in the user's cache directory.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Row } from "./rows.ts";
import type { SideName } from "./server.ts";

export interface Needs {
  readonly sides: readonly SideName[];
  readonly loads: ReadonlySet<Row["load"]>;
  /** The path of an existing Rust tsoracle binary. */
  readonly original: string | undefined;
}

export interface Programs {
  readonly servers: Readonly<Record<SideName, readonly string[]>>;
  readonly originalClient: string;
}

const VERSION = "2.3.3";
const CACHE = join(process.env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "tsoracle-bench");
const COMMAND = fileURLToPath(new URL("../../../bin/tsoracle.js", import.meta.url));
const CLIENT = fileURLToPath(new URL("client/Cargo.toml", import.meta.url));

const SOURCES = {
  h2load: "Debian's package nghttp2-client",
  protoc: "Debian's package protobuf-compiler",
  cargo: "Rust 1.88 or later, from https://rustup.rs",
} as const;

/**
 * Builds missing programs. If a tool is missing, prints what to install and exits with 2.
 */
export function findPrograms({ sides, loads, original }: Needs): Programs {
  if (original !== undefined && !existsSync(original))
    fail([`--original: there is no file ${original}`]);
  const installed = join(CACHE, VERSION, "bin", "tsoracle");
  const built = join(CACHE, "client", "release", "original-client");
  const installs = sides.includes("original") && original === undefined && !existsSync(installed);
  const builds = sides.includes("original") && loads.has("client");
  requireTools([
    ...(loads.has("h2load") ? (["h2load"] as const) : []),
    ...(installs || builds ? (["cargo", "protoc"] as const) : []),
  ]);
  if (installs) {
    console.error(
      `building Rust tsoracle ${VERSION} in ${CACHE}; this is needed once and takes a few minutes`,
    );
    const features = ["--no-default-features", "--features", "file,metrics"];
    cargo([
      "install",
      "tsoracle",
      "--version",
      VERSION,
      "--locked",
      ...features,
      "--root",
      join(CACHE, VERSION),
    ]);
  }
  if (builds) {
    if (!existsSync(built))
      console.error(
        `building the Rust client program in ${CACHE}; this is needed once and takes a minute or more`,
      );
    cargo([
      "build",
      "--quiet",
      "--release",
      "--locked",
      "--manifest-path",
      CLIENT,
      "--target-dir",
      join(CACHE, "client"),
    ]);
  }
  return {
    servers: { original: [original ?? installed], ours: [process.execPath, COMMAND] },
    originalClient: built,
  };
}

function requireTools(tools: readonly (keyof typeof SOURCES)[]): void {
  const missing = tools.filter(
    (tool) => spawnSync(tool, ["--version"], { stdio: "ignore" }).error !== undefined,
  );
  if (missing.length > 0)
    fail(missing.map((tool) => `${tool} is missing: install ${SOURCES[tool]}`));
}

function fail(lines: readonly string[]): never {
  console.error(lines.join("\n"));
  process.exit(2);
}

/** Sends cargo's output to stderr, because stdout is reserved for results. */
function cargo(args: readonly string[]): void {
  execFileSync("cargo", args, { stdio: ["ignore", process.stderr, process.stderr] });
}
