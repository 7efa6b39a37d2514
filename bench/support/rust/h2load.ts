/**
 * Runs nghttp2's load generator, which is written in C, so that the server limits the throughput
 * rather than the client.
 */
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { percentiles } from "../figures.ts";
import type { Client, Method, Run } from "./clients.ts";
import type { OracleServer } from "./server.ts";

export interface Shape {
  readonly connections: number;
  /** Concurrent calls on each connection. */
  readonly streams: number;
}

const KEY = "h2load";
const GET_TS = { name: "GetTs", request: Buffer.of(0x08, 1) };
const GET_SEQ = {
  name: "GetSeq",
  request: Buffer.of(0x0a, KEY.length, ...Buffer.from(KEY), 0x10, 1),
};
const HEADERS = ["-H", "content-type: application/grpc", "-H", "te: trailers"];

const execute = promisify(execFile);

/**
 * h2load is given a number of calls, not a duration. This is the assumed rate for the first run.
 * Each later run uses the rate of the previous run.
 */
const FIRST_PER_SECOND = 2_000;

export function h2load(
  method: Method,
  server: OracleServer,
  { connections, streams }: Shape,
  directory: string,
): Client {
  const { name, request } = method === "ts" ? GET_TS : GET_SEQ;
  const [body, log] = [join(directory, `${name}.bin`), join(directory, "h2load.log")];
  writeFileSync(body, Buffer.concat([Buffer.of(0, 0, 0, 0, request.length), request]));
  // Logging each call costs time, so it is enabled only if there is one call at a time.
  const isSerial = connections * streams === 1;
  const shape = [
    "-c",
    String(connections),
    "-m",
    String(streams),
    ...(isSerial ? [`--log-file=${log}`] : []),
  ];
  let perSecond = FIRST_PER_SECOND;

  const run = async (seconds: number): Promise<Run> => {
    const calls = Math.max(connections * streams, Math.round(perSecond * seconds));
    const url = `http://${server.address}/tsoracle.v1.TsoService/${name}`;
    if (isSerial) writeFileSync(log, "");
    const { stdout } = await execute("h2load", [
      ...shape,
      "-n",
      String(calls),
      "-d",
      body,
      ...HEADERS,
      url,
    ]);
    const succeeded = Number(/(\d+) succeeded/.exec(stdout)?.[1]);
    perSecond = Number(/finished in .*?, ([\d.]+) req\/s/.exec(stdout)?.[1]);
    if (succeeded !== calls || !(perSecond > 0))
      throw new Error(`h2load received ${succeeded} responses to ${calls} calls:\n${stdout}`);
    return {
      calls,
      seconds: calls / perSecond,
      ...percentiles(isSerial ? latenciesUs(log) : new Float64Array()),
    };
  };
  const granted = method === "ts" ? () => server.timestampsIssued() : numbersTaken(server);
  return {
    // h2load counts gRPC errors as successes, so this compares with what the server has granted.
    run: async (seconds) => {
      const before = await granted();
      const found = await run(seconds);
      const grants = (await granted()) - before;
      if (grants !== found.calls)
        throw new Error(`the server granted ${grants} of ${found.calls} calls of ${name}`);
      return found;
    },
    close: async () => undefined,
  };
}

/** Returns a reader for the position of the sequence, excluding the numbers used to read it. */
function numbersTaken(server: OracleServer): () => Promise<number> {
  let own = 0;
  return async () => Number(await server.nextNumber(KEY)) - own++;
}

/**
 * The columns of h2load's log are the start time, the status and the latency in microseconds.
 */
function latenciesUs(log: string): Float64Array {
  return Float64Array.from(readFileSync(log, "utf8").trim().split("\n"), (line) =>
    Number(line.split("\t")[2]),
  );
}
