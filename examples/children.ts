/** Ties the processes of a demonstration to the program that starts them. */
import { type ChildProcess, spawn } from "node:child_process";

const TAIL_CHARACTERS = 2_000;
const children: ChildProcess[] = [];

process.on("SIGINT", () => process.exit(130));
process.on("SIGTERM", () => process.exit(143));
process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
});

/**
 * Starts a process that is killed when this one exits. If it fails, for example because it cannot
 * listen, this process prints the end of its error output and exits. A kill is not a failure.
 */
export function startChild(command: string, args: readonly string[]): ChildProcess {
  const child = spawn(command, args, { stdio: ["ignore", "pipe", "pipe"] });
  let tail = "";
  child.stdout.resume(); // A full pipe would block the child.
  child.stderr.on("data", (text) => {
    tail = `${tail}${text}`.slice(-TAIL_CHARACTERS);
  });
  child.on("close", (code) => {
    if (code === 0 || code === null) return;
    console.error(`${child.spawnargs.join(" ")} has exited with code ${code}:\n${tail}`);
    process.exit(1);
  });
  children.push(child);
  return child;
}
