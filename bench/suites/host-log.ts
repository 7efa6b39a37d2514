/**
 * Invoices on a host's log. `bench/README.md` explains the output.
 *
 *     npm run bench -- host-log [--rounds 5]
 *     npm run bench -- host-log --postgres CHECKOUT [--rounds 5] [--only stop] [--delay-ms 1]
 *
 * The first form compares their rate on JetStream with plain appends. It needs nats-server, and
 * takes about 80 seconds. The second measures how long callers wait on PostgreSQL, compared with
 * another built checkout and with a counter row. It takes about three minutes.
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { measureWaits } from "../support/database/log-waits.ts";
import { compareWithAppends } from "../support/jetstream-invoices.ts";
import { ROUND_SECONDS } from "../support/rounds.ts";
import { WARM_UP_CALLS } from "../support/warm-up.ts";

const { values: flags } = parseArgs({
  options: {
    rounds: { type: "string", default: "5" },
    postgres: { type: "string" },
    only: { type: "string", multiple: true, default: [] },
    "delay-ms": { type: "string", default: "0" },
    "warm-up": { type: "string", default: String(WARM_UP_CALLS) },
  },
});
const rounds = Number(flags.rounds);
assert(rounds % 2 === 1, `--rounds is ${flags.rounds}, but must be a positive odd number`);

if (flags.postgres === undefined) {
  await compareWithAppends(rounds);
} else {
  // npm runs scripts in the package folder. INIT_CWD is the folder in which npm was invoked.
  const other = resolve(process.env["INIT_CWD"] ?? "", flags.postgres);
  const isBuilt = existsSync(join(other, "dist/index.js"));
  assert(isBuilt, `--postgres is ${flags.postgres}, but must be a built checkout`);
  const settings = { rounds, seconds: ROUND_SECONDS, quiet: false, warmUp: parseCount("warm-up") };
  await measureWaits({ other, only: flags.only, delayMs: parseCount("delay-ms"), settings });
}

function parseCount(flag: "warm-up" | "delay-ms"): number {
  assert(/^\d+$/.test(flags[flag]), `--${flag} is ${flags[flag]}, but must be a whole number`);
  return Number(flags[flag]);
}
