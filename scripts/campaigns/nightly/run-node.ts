/** Runs one process of a campaign, and stops it when the campaign's time budget is used up. */
import { spawn } from "node:child_process";
import { once, setMaxListeners } from "node:events";
import { isErrno } from "../../../src/lib/disk/disk.ts";

export interface Outcome {
  readonly status: "passed" | "failed" | "overrun";
  /** Both stdout and stderr, up to the end of the process. */
  readonly output: string;
}

/** @param budget aborts when the time is up, which kills the process and its process group */
export async function runNode(
  args: readonly string[],
  budget: AbortSignal | undefined,
  env: Readonly<Record<string, string>> = {},
): Promise<Outcome> {
  if (budget?.aborted) return { status: "overrun", output: "" };
  const loader = args[0]?.endsWith(".ts") === true ? ["--import", "tsx"] : [];
  const child = spawn(process.execPath, [...loader, ...args], {
    cwd: new URL("../../../", import.meta.url),
    env: { ...process.env, NO_COLOR: "1", ...env },
    stdio: ["ignore", "pipe", "pipe"],
    detached: budget !== undefined,
  });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8").on("data", (text: string) => {
      output += text;
    });
  }
  const stop = (): void => {
    if (child.pid !== undefined) killGroup(child.pid);
    // A descendant in another process group could keep the pipes open.
    child.stdout.destroy();
    child.stderr.destroy();
  };
  budget?.addEventListener("abort", stop);
  const [code] = await once(child, "close");
  budget?.removeEventListener("abort", stop);
  if (code === 0) return { status: "passed", output };
  return { status: budget?.aborted ? "overrun" : "failed", output };
}

/** Returns a signal that aborts after this time, or just before this process is interrupted. */
export function startBudget(minutes: number): AbortSignal {
  const controller = new AbortController();
  // Each process that runs adds a listener.
  setMaxListeners(0, controller.signal);
  setTimeout(() => controller.abort(), minutes * 60_000).unref();
  // The terminal's signals do not reach other process groups.
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
    process.once(signal, () => {
      controller.abort();
      process.exit(1);
    });
  }
  return controller.signal;
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, "SIGKILL");
  } catch (error) {
    if (!isErrno(error, "ESRCH")) throw error;
  }
}
