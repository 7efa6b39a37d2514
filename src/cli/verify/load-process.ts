/** A load-generating child process of `tsoracle verify`. It runs a plan and reports its calls. */
import { type LoadPlan, runLoad } from "./load.ts";
import type { Call } from "./rules/history.ts";

const REPORT_MS = 200;

// Ctrl-C reaches every process in the terminal, but the parent decides when this one exits.
for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => undefined);
process.once("disconnect", () => process.exit());

const over = new AbortController();
let calls: Call[] = [];

/** Sends the recorded calls to the parent, and resolves when the message has been sent. */
function report(): Promise<void> {
  const batch = calls;
  calls = [];
  return new Promise((resolve) => {
    process.send?.(batch, () => resolve());
  });
}

process.once("message", (plan: LoadPlan) => {
  process.once("message", () => over.abort());
  const timer = setInterval(() => void report(), REPORT_MS);
  void runLoad(plan, (call) => calls.push(call), over.signal)
    .then(() => clearInterval(timer))
    .then(report)
    .then(() => process.disconnect?.());
});
