/** Lets the process end while a file operation hangs. `process.exit` would wait for its thread. */
import { escapeControls } from "../../lib/base/control-codes.ts";

/**
 * Turns an exit into a kill once an operation has taken `afterMs`. The listener is added only then,
 * so the application's own exit listeners run before it.
 * @returns a function to call when the operation has returned
 */
export function unblockExit(path: string, afterMs: number): () => void {
  const kill = (code: number): void => {
    process.stderr.write(
      `tsoracle: an operation on ${escapeControls(path)} hangs, so the process ends with SIGKILL instead of exit code ${code}\n`,
    );
    process.kill(process.pid, "SIGKILL");
  };
  const timer = setTimeout(() => process.on("exit", kill), afterMs).unref();
  return () => {
    clearTimeout(timer);
    process.off("exit", kill);
  };
}
