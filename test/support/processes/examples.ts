import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** Runs an example with tsx, and returns its output. Rejects unless the exit code is 0. */
export function exampleOutput(name: string, ...args: readonly string[]): Promise<string> {
  return nodeOutput("--import", "tsx", `examples/${name}.ts`, ...args);
}

/** Runs Node in the repository, where `tsoracle` can be imported by name. */
export async function nodeOutput(...args: readonly string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root });
  return stdout;
}
