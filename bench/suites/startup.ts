/**
 * Measures the CPU time of short commands, and of importing the client, relative to an empty Node
 * program. The programs alternate within each round. `--other` adds those of another built
 * checkout. Prints a table. It reads /proc, so it needs Linux.
 *
 *     npm run bench -- startup --rounds 9 --other ../previous
 */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { freePorts } from "../../examples/free-ports.ts";
import { median } from "../support/figures.ts";

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "9" }, other: { type: "string" } },
});
const ROOT = fileURLToPath(new URL("../../", import.meta.url));
/** The kernel reports CPU time in ticks, so one measurement runs a program several times. */
const TICK_MS = 10;
const RUNS = 4;
/** With extra CAs, even an empty program parses certificates, which would flatter every ratio. */
const { NODE_EXTRA_CA_CERTS: _, ...env } = process.env;

const directory = mkdtempSync(join(tmpdir(), "tsoracle-startup-"));
const address = `127.0.0.1:${(await freePorts(1))[0]}`;
const serve = ["serve", "file", "--state-dir", join(directory, "data"), "--listen", address];
const server = spawn(
  process.execPath,
  [join(ROOT, "bin/tsoracle.js"), ...serve, "--no-metrics", "--log", "warn"],
  { stdio: ["ignore", "pipe", "inherit"] },
);
try {
  await once(server.stdout, "data", { signal: AbortSignal.timeout(60_000) });
  const empty = join(directory, "empty.mjs");
  writeFileSync(empty, "");
  const programs = [
    { name: "empty program", args: [empty] },
    ...listPrograms(ROOT, ""),
    ...(values.other === undefined ? [] : listPrograms(resolve(values.other), " (other)")),
  ];
  const rounds = Array.from({ length: Number(values.rounds) }, () =>
    programs.map(({ args }) => measureCpuMs(args)),
  );
  console.log("| program | CPU time, ms | ratio to the empty program |\n| --- | --- | --- |");
  for (const [at, { name }] of programs.entries()) {
    const ms = median(rounds.map((round) => round[at] ?? Number.NaN));
    const ratio = median(rounds.map((round) => (round[at] ?? Number.NaN) / (round[0] ?? 0)));
    console.log(`| ${name} | ${ms.toFixed(0)} | ${ratio.toFixed(1)} |`);
  }
} finally {
  server.kill("SIGKILL");
  rmSync(directory, { recursive: true, force: true });
}

function listPrograms(
  root: string,
  suffix: string,
): readonly { readonly name: string; readonly args: readonly string[] }[] {
  const command = join(root, "bin/tsoracle.js");
  return [
    { name: `tsoracle --version${suffix}`, args: [command, "--version"] },
    { name: `tsoracle ts${suffix}`, args: [command, "ts", "--endpoint", address] },
    { name: `import of the client${suffix}`, args: [join(root, "dist/client/index.js")] },
  ];
}

function measureCpuMs(args: readonly string[]): number {
  const before = readChildrenCpuMs();
  for (let run = 0; run < RUNS; run++) execFileSync(process.execPath, args, { env });
  return (readChildrenCpuMs() - before) / RUNS;
}

/** Returns the CPU time of the children that have exited: `cutime` and `cstime` in proc(5). */
function readChildrenCpuMs(): number {
  const fields = readFileSync("/proc/self/stat", "utf8").split(") ").at(-1)?.split(" ") ?? [];
  return (Number(fields[13]) + Number(fields[14])) * TICK_MS;
}
