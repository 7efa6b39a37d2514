/**
 * Runs nghttp2's load generator, which is written in C, so that the server limits the throughput
 * rather than the client.
 */
import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { OracleClient } from "tsoracle/client";
import type { Load, Side } from "../sides.ts";

export interface H2loadTarget {
  readonly address: string;
  /** How many timestamps the server has granted, including every call answered before this one. */
  timestampsIssued(): Promise<number>;
}

const KEY = "h2load";
const GET_TS = { name: "GetTs", request: Buffer.of(0x08, 1) };
const GET_SEQ = {
  name: "GetSeq",
  request: Buffer.of(0x0a, KEY.length, ...Buffer.from(KEY), 0x10, 1),
};
const HEADERS = ["-H", "content-type: application/grpc", "-H", "te: trailers"];
/** Concurrent calls on one connection. */
const STREAMS_MAX = 32;
/**
 * h2load is given a number of calls, not a duration. This is the assumed rate for the first run.
 * Each later run uses the rate of the previous run with as many callers.
 */
const FIRST_PER_SECOND = 2_000;

const execute = promisify(execFile);

/** Creates `directory` for the request's file. */
export function h2loadSide(method: "ts" | "seq", target: H2loadTarget, directory: string): Side {
  const { name, request } = method === "ts" ? GET_TS : GET_SEQ;
  const url = `http://${target.address}/tsoracle.v1.TsoService/${name}`;
  const body = join(directory, "request");
  mkdirSync(directory, { recursive: true });
  writeFileSync(body, Buffer.concat([Buffer.of(0, 0, 0, 0, request.length), request]));
  const rates = new Map<number, number>();

  /** @returns the number of calls */
  const run = async ({ callers, seconds }: Load): Promise<number> => {
    const calls = Math.max(callers, Math.round((rates.get(callers) ?? FIRST_PER_SECOND) * seconds));
    const streams = Math.min(callers, STREAMS_MAX);
    const { stdout } = await execute("h2load", [
      ...["-c", String(callers / streams), "-m", String(streams), "-n", String(calls)],
      ...["-d", body, ...HEADERS, url],
    ]);
    const succeeded = Number(/(\d+) succeeded/.exec(stdout)?.[1]);
    const perSecond = Number(/finished in .*?, ([\d.]+) req\/s/.exec(stdout)?.[1]);
    if (succeeded !== calls || !(perSecond > 0)) {
      throw new Error(`h2load received ${succeeded} responses to ${calls} calls:\n${stdout}`);
    }
    rates.set(callers, perSecond);
    return calls;
  };

  const client = OracleClient.connect([target.address]);
  /** The numbers that were taken to read the position of the sequence. */
  let taken = 0;
  const countGrants = async (): Promise<number> =>
    method === "ts"
      ? target.timestampsIssued()
      : Number((await client.getSeq(KEY)).start) - taken++;

  return {
    unit: "rpc",
    measure: async (load) => {
      const before = await countGrants();
      const calls = (await run({ ...load, seconds: load.seconds / 4 })) + (await run(load));
      // h2load counts gRPC errors as successes.
      const grants = (await countGrants()) - before;
      if (grants !== calls) {
        throw new Error(`the server granted ${grants} of ${calls} calls of ${name}`);
      }
      return {
        calls,
        perSecond: rates.get(load.callers) ?? Number.NaN,
        p50Us: Number.NaN,
        p99Us: Number.NaN,
        flushesPerRequest: Number.NaN,
        otherCores: Number.NaN,
      };
    },
    close: () => client.close(),
  };
}
