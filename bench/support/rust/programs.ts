/**
 * The Rust tsoracle server, and a caller for its client. Both are built with cargo in the user's
 * cache directory.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, cpSync, existsSync, globSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { CACHE, fail, locateBuild } from "../cache.ts";

export const RUST_VERSION = "2.4.0";
const ROOT = join(CACHE, `${RUST_VERSION}-openraft`);
const SOURCE = fileURLToPath(new URL("client/", import.meta.url));
const GIVEN = process.env["RUST_TSORACLE"] || undefined;

export const RUST_SERVER = GIVEN ?? join(ROOT, "bin", "tsoracle");
export const RUST_CLIENT = locateBuild("client", SOURCE, [
  "Cargo.toml",
  "Cargo.lock",
  "src/main.rs",
]);

const SOURCES = {
  h2load: "Debian's package nghttp2-client",
  protoc: "Debian's package protobuf-compiler",
  cargo: "Rust 1.100 or later, from https://rustup.rs",
} as const;

/** Builds missing programs. If a tool is missing, prints what to install and exits with 2. */
export function buildRustPrograms(): void {
  if (GIVEN !== undefined && !existsSync(GIVEN)) fail([`RUST_TSORACLE: there is no file ${GIVEN}`]);
  if (!existsSync(RUST_SERVER)) buildServer();
  if (!existsSync(RUST_CLIENT)) {
    const target = join(CACHE, "client");
    cargo("the Rust client program", [
      ...["build", "--quiet", "--release", "--locked", "--target-dir", target],
      ...["--manifest-path", join(SOURCE, "Cargo.toml")],
    ]);
    copyFileSync(join(target, "release", "original-client"), RUST_CLIENT);
  }
}

/** Uses the release's locked dependencies, except h2 0.4.16, which loses calls with 64 callers. */
function buildServer(): void {
  const what = `Rust tsoracle ${RUST_VERSION}, which needs libclang-dev and about half an hour`;
  const source = join(CACHE, `${RUST_VERSION}-source`);
  const home = process.env["CARGO_HOME"] ?? join(homedir(), ".cargo");
  cargo(what, ["info", `tsoracle@${RUST_VERSION}`]); // This downloads and unpacks the crate.
  const [crate = ""] = globSync(join(home, "registry/src/*", `tsoracle-${RUST_VERSION}`));
  cpSync(crate, source, { recursive: true });
  cargo("its lock file", ["update", "h2", "--manifest-path", join(source, "Cargo.toml")]);
  cargo("its server", [
    ...["install", "--path", source, "--locked", "--root", ROOT],
    ...["--no-default-features", "--features", "file,metrics,openraft"],
  ]);
}

/** If a tool is missing, prints what to install and exits with 2. */
export function requireTools(tools: readonly (keyof typeof SOURCES)[]): void {
  const missing = tools.filter(
    (tool) => spawnSync(tool, ["--version"], { stdio: "ignore" }).error !== undefined,
  );
  if (missing.length > 0) {
    fail(missing.map((tool) => `${tool} is missing: install ${SOURCES[tool]}`));
  }
}

/** Sends cargo's output to stderr, because stdout is reserved for results. */
function cargo(what: string, args: readonly string[]): void {
  requireTools(["cargo", "protoc"]);
  console.error(`building ${what}; the result is kept in ${CACHE}`);
  execFileSync("cargo", args, { stdio: ["ignore", process.stderr, process.stderr] });
}
