/**
 * Runs the cases of `package/windows-cases.ts` on Node for Windows, after `npm run build`. On Linux
 * it needs Wine, and micromamba, which installs that Node. On Windows it uses the current Node.
 *
 *     npx tsx scripts/checks/check-windows.ts
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { root, run } from "./package/user.ts";

/** Node 26 aborts in V8's start-up under Debian 12's Wine 8.0. The manual names this version. */
const NODE = "nodejs=22.22";
const CASES = join(root, "scripts/checks/package/windows-cases.ts");
const TIMEOUT_MS = 900_000;

const folder = mkdtempSync(join(tmpdir(), "tsoracle-windows-"));
try {
  if (process.platform === "win32") runCases(process.execPath, [CASES]);
  else runUnderWine();
} finally {
  rmSync(folder, { recursive: true, maxRetries: 10 });
}

function runUnderWine(): void {
  if (spawnSync("wine", ["--version"]).error !== undefined) {
    throw new Error("Wine is missing. On Debian, run: apt-get install wine wine64");
  }
  run(folder, "micromamba", [
    ...["create", "-y", "-q", "-p", join(folder, "node"), "-c", "conda-forge"],
    ...["--override-channels", "--platform", "win-64", "--no-deps", NODE],
  ]);
  const env = {
    ...process.env,
    WINEPREFIX: join(folder, "wine"),
    WINEDEBUG: "-all",
    WINEDLLOVERRIDES: "mscoree=;mshtml=", // Wine would offer to download .NET and a browser
  };
  const options = { env, stdio: "ignore", timeout: TIMEOUT_MS } as const;
  try {
    // Node refuses to start on the version of Windows that Wine reports by default.
    const { status } = spawnSync("wine", ["winecfg", "-v", "win10"], options);
    if (status !== 0) throw new Error(`winecfg exited with ${status}`);
    runCases("wine", [join(folder, "node/node.exe"), `Z:${CASES}`], env);
  } finally {
    // These end the processes of this prefix only, and wait for them.
    spawnSync("wineserver", ["-k"], options);
    spawnSync("wineserver", ["-w"], options);
  }
}

function runCases(command: string, args: readonly string[], env = process.env): void {
  const { status, error } = spawnSync(command, args, {
    cwd: folder,
    env,
    stdio: "ignore",
    timeout: TIMEOUT_MS,
  });
  const report = join(folder, "report.txt");
  const hasStarted = existsSync(report);
  console.log(hasStarted ? readFileSync(report, "utf8").trimEnd() : "the cases did not start");
  if (status === 0 && hasStarted) return;
  console.log(`FAILED: ${error?.message ?? `exit code ${status}`}`);
  process.exitCode = 1;
}
