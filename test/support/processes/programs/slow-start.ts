/** A server that never completes its start. */
import { keepStopSignals } from "../../../../src/cli/io/signals.ts";

keepStopSignals();
setInterval(() => undefined, 60_000);
process.stdout.write("starting\n");
