/**
 * The cost of GetTs and GetSeq without a network, on the file driver: a number of calls in one turn
 * of the event loop, and the next ones when all are answered. Prints a JSON line for each load;
 * `cpuUs` is the CPU time per call, including the threads that write.
 *
 *     npx tsx bench/serving.ts --only seq --seconds 5 --calls 32
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { GetSeqRequest, GetTsRequest } from "../src/gen/tsoracle/v1/tso.ts";
import type { UnaryCall, UnaryMethod } from "../src/grpc/core/service.ts";
import { fileDriver } from "../src/oracle/drivers/file.ts";
import { Serving } from "../src/server/requests/serving.ts";
import { tsoMethods } from "../src/server/rpc/tso-service.ts";
import { resolveServerOptions } from "../src/server/shared/options.ts";
import { processCpuUs, round3 } from "./figures.ts";

const KEYS = 1_000;
/**
 * Calls for one timestamp; for one value of one sequence; for one value each of many sequences in
 * turn.
 */
const LOADS: readonly {
  readonly name: string;
  readonly method: string;
  readonly requests: readonly Uint8Array[];
}[] = [
  { name: "ts", method: "GetTs", requests: [GetTsRequest.encode({ count: 1 }).finish()] },
  {
    name: "seq",
    method: "GetSeq",
    requests: [GetSeqRequest.encode({ key: "k", count: 1 }).finish()],
  },
  {
    name: "seq-keys",
    method: "GetSeq",
    requests: Array.from({ length: KEYS }, (_, index) =>
      GetSeqRequest.encode({ key: `invoices/${index}`, count: 1 }).finish(),
    ),
  },
];

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "2" },
    only: { type: "string", multiple: true, default: LOADS.map(({ name }) => name) },
    calls: { type: "string", multiple: true, default: ["1", "32", "1024"] },
  },
});

/** Makes `calls` calls at once, and returns when all are answered. */
function turn(method: UnaryMethod, requests: readonly Uint8Array[], calls: number): Promise<void> {
  return new Promise((resolve, reject) => {
    let open = calls;
    const sent = new Uint8Array(256);
    const call: UnaryCall = {
      isAwaited: true,
      reply: (message) => {
        sent.set(message);
        open -= 1;
        if (open === 0) setImmediate(resolve);
      },
      fail: (code, details) =>
        reject(new Error(`${method.path} was answered with ${code}: ${details}`)),
    };
    for (let i = 0; i < calls; i++) method.handle(requests[i % requests.length] ?? sent, call);
  });
}

async function measure(
  method: UnaryMethod,
  requests: readonly Uint8Array[],
  calls: number,
  seconds: number,
) {
  const began = { atMs: performance.now(), cpuUs: processCpuUs() };
  let answered = 0;
  while (performance.now() - began.atMs < seconds * 1000) {
    await turn(method, requests, calls);
    answered += calls;
  }
  return {
    callsPerSecond: round3((answered / (performance.now() - began.atMs)) * 1000),
    cpuUs: round3((processCpuUs() - began.cpuUs) / answered),
  };
}

const directory = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
const driver = await fileDriver({ directory });
const serving = new Serving(resolveServerOptions({ driver }));
const ended = serving.run();
for await (const { type } of serving.states()) if (type === "serving") break;
const methods = tsoMethods(serving);
for (const { name, method: wanted, requests } of LOADS.filter((load) =>
  values.only.includes(load.name),
)) {
  const method = methods.find(({ path }) => path.endsWith(`/${wanted}`));
  if (method === undefined) throw new Error(`there is no method ${wanted}`);
  for (const calls of values.calls.map(Number)) {
    await measure(method, requests, calls, Number(values.seconds) / 4); // the JIT compiler is done after this
    console.log(
      JSON.stringify({
        load: name,
        callsPerTurn: calls,
        ...(await measure(method, requests, calls, Number(values.seconds))),
      }),
    );
  }
}
serving.stop();
await ended;
await driver.close();
rmSync(directory, { recursive: true });
