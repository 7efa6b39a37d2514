/**
 * Measures the `getTs()` latency of well-behaved callers while one hostile client floods their
 * server. One run alternates between no flood and each kind of flood. Prints JSON lines;
 * `bench/README.md` explains them.
 *
 *     npm run bench -- floods --rounds 5 --only PING
 */
import { parseArgs } from "node:util";
import { OracleClient } from "tsoracle/client";
import { FLOODS } from "../../test/support/wire/floods.ts";
import { median, round3 } from "../support/figures.ts";
import { start, startChild } from "../support/served.ts";
import type { Load, RunFigures } from "../support/sides.ts";

/** The highest acceptable ratio of the p99 under a flood to the p99 without one. */
const AIM = 2;
/** How many seconds longer the flood lasts than the measurement. */
const MARGIN = 0.5;
/** Sequences with 128-character keys, which produce the largest responses that a client can get. */
const SEQUENCES = 1_000;

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "1" },
    rounds: { type: "string", default: "5" },
    callers: { type: "string", default: "8" },
    only: { type: "string", default: "" },
  },
});
const load: Load = { callers: Number(values.callers), seconds: Number(values.seconds) };
const floods = FLOODS.filter(({ name }) => name.includes(values.only));

const server = await start({ script: "node.ts", args: ["memory"] });
await using client = OracleClient.connect(server.address);
for (let made = 0; made < SEQUENCES; made += 100) {
  await client.getSeqBatch(
    Array.from({ length: 100 }, (_, index) => ({
      key: String(made + index).padStart(128, "k"),
      count: 1,
    })),
  );
}
const caller = await startChild({ script: "caller.ts", args: ["clients", server.address] });
const flooder = await startChild({ script: "flooder.ts", args: [server.address] });
await caller.ask<RunFigures>({ callers: 64, seconds: 2 });

const ratios = new Map(floods.map(({ name }) => [name, [] as number[]]));
for (let round = 0; round < Number(values.rounds); round++) {
  for (const { name } of floods) {
    const calm = await caller.ask<RunFigures>(load);
    const flooding = flooder.ask<object>({ name, seconds: load.seconds + MARGIN });
    const before = (await server.counters()).cpuUs;
    const flooded = await caller.ask<RunFigures>(load);
    const serverCores = ((await server.counters()).cpuUs - before) / flooded.seconds / 1e6;
    const ratio = flooded.p99Us / calm.p99Us;
    ratios.get(name)?.push(ratio);
    const figures = {
      calmP99Us: round3(calm.p99Us),
      p99Us: round3(flooded.p99Us),
      calmP50Us: round3(calm.p50Us),
      p50Us: round3(flooded.p50Us),
    };
    console.log(
      JSON.stringify({
        line: "measurement",
        flood: name,
        ...figures,
        ratio: round3(ratio),
        serverCores: round3(serverCores),
        ...(await flooding),
      }),
    );
  }
}
for (const [name, all] of ratios) {
  const ratio = median(all);
  console.log(
    JSON.stringify({
      line: "ratio",
      flood: name,
      p99: round3(ratio),
      atMost: AIM,
      met: ratio <= AIM,
    }),
  );
}
await flooder.close();
await caller.close();
await server.close();
