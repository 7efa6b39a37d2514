/** The sides of a ratio: the subject of a benchmark and its baseline. */
import { runArrivals } from "./arrivals/arrivals.ts";
import { type Measurement, machineCpuUs, percentiles, processCpuUs } from "./figures.ts";
import { type ChildProgram, type Served, start, startChild } from "./served.ts";

export interface Load {
  /** Each caller has one call at a time. */
  readonly callers: number;
  readonly seconds: number;
  /** Starts calls at this average rate instead, however many are in flight. */
  readonly perSecond?: number | undefined;
  /** The number of snapshots that each node of an application takes during the measurement. */
  readonly snapshots?: 0 | 1 | undefined;
}

export interface CallFigures {
  readonly calls: number;
  readonly seconds: number;
  readonly latenciesUs: Float64Array;
}

/** The results of a load, measured in the process that made the calls. */
export interface RunFigures {
  readonly calls: number;
  readonly seconds: number;
  /** CPU time of that process during the load. */
  readonly cpuUs: number;
  readonly p50Us: number;
  readonly p99Us: number;
  /** Only with a fixed arrival rate. */
  readonly latenciesUs?: readonly number[] | undefined;
}

/** A client in this or in another process. */
export interface Runner {
  run(load: Load): Promise<RunFigures>;
  close(): Promise<void>;
}

/** A client in this process. */
export interface Caller {
  run(load: Load): Promise<CallFigures>;
  close(): Promise<void>;
}

export interface Side {
  /** The unit that `perSecond` counts. */
  readonly unit: "rpc" | "timestamps" | "numbers" | "records" | "entries" | "commands";
  /** Shortens the warm-up. The callers of a contended side queue for one key in another system. */
  readonly kind?: "contended" | "floor" | undefined;
  measure(load: Load): Promise<Measurement>;
  close(): Promise<void>;
}

export async function runCaller(caller: Pick<Caller, "run">, load: Load): Promise<RunFigures> {
  const before = processCpuUs();
  const { calls, seconds, latenciesUs } = await caller.run(load);
  const figures = { calls, seconds, cpuUs: processCpuUs() - before, ...percentiles(latenciesUs) };
  return load.perSecond === undefined ? figures : { ...figures, latenciesUs: [...latenciesUs] };
}

/** Makes calls at a fixed arrival rate. */
export async function runAtRate(
  call: () => Promise<unknown>,
  perSecond: number,
  seconds: number,
): Promise<CallFigures> {
  const began = performance.now();
  const timings = await runArrivals(call, perSecond, (elapsedMs) => elapsedMs > seconds * 1000);
  return {
    calls: timings.length,
    seconds: Math.max(seconds, (performance.now() - began) / 1000),
    latenciesUs: Float64Array.from(timings, ({ latencyUs }) => latencyUs),
  };
}

/** Runs `callers` in this process, each with one call in flight. */
export async function runCalls(call: () => Promise<unknown>, load: Load): Promise<RunFigures> {
  const { callers, seconds, perSecond } = load;
  if (perSecond !== undefined) {
    return runCaller({ run: () => runAtRate(call, perSecond, seconds) }, load);
  }
  const latenciesUs = new Float64Array(Math.ceil(1_000_000 * seconds));
  const cpuUs = processCpuUs();
  const began = performance.now();
  const until = began + seconds * 1000;
  let calls = 0;
  const caller = async (): Promise<void> => {
    for (let before = performance.now(); before < until;) {
      await call();
      const after = performance.now();
      latenciesUs[calls++] = (after - before) * 1000;
      before = after;
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const took = (performance.now() - began) / 1000;
  return {
    calls,
    seconds: took,
    cpuUs: processCpuUs() - cpuUs,
    ...percentiles(latenciesUs.subarray(0, calls)),
  };
}

/**
 * Starts a server, and the named caller of `caller.ts` in another process.
 * @param checkout the built checkout whose client is used; this checkout by default
 */
export async function remoteSide(
  unit: Side["unit"],
  server: ChildProgram | (Served & Pick<ChildProgram, "profile">),
  name: string,
  checkout = "",
): Promise<Side> {
  return openSide(unit, "script" in server ? await start(server) : server, async (address) => {
    const profile = server.profile === undefined ? undefined : `${server.profile}-caller`;
    const child = await startChild({
      script: "caller.ts",
      args: [name, address, checkout],
      profile,
    });
    return { run: (load) => child.ask<RunFigures>(load), close: () => child.close() };
  });
}

/** Connects a client to a running server. */
export async function openSide(
  unit: Side["unit"],
  served: Served,
  connect: (address: string) => Promise<Runner>,
): Promise<Side> {
  const caller = await connect(served.address);
  return {
    unit,
    measure: async (load) => {
      // The other side's turn has evicted the caches.
      const leadIn = await caller.run(toLeadIn(load));
      const before = { server: await served.counters(), machineUs: machineCpuUs() };
      const { calls, seconds, cpuUs: clientUs, p50Us, p99Us, latenciesUs } = await caller.run(load);
      const after = { machineUs: machineCpuUs(), server: await served.counters() };
      const serverUs = after.server.cpuUs - before.server.cpuUs;
      return {
        calls: leadIn.calls + calls,
        perSecond: calls / seconds,
        p50Us,
        p99Us,
        latenciesUs,
        clientCpuUs: clientUs / calls,
        serverCpuUs: serverUs / calls,
        flushesPerRequest: (after.server.flushes - before.server.flushes) / calls,
        otherCores: coresUsed(after.machineUs - before.machineUs - clientUs - serverUs, seconds),
      };
    },
    close: async () => {
      await caller.close();
      await served.close();
    },
  };
}

/** Returns the load that precedes a measurement. */
export function toLeadIn(load: Load): Load {
  return { ...load, seconds: Math.min(1, load.seconds / 4) };
}

/** Linux counts CPU time in ticks of 10 ms, so a small difference may come out negative. */
export function coresUsed(cpuUs: number, seconds: number): number {
  return Math.max(0, cpuUs / (seconds * 1e6));
}
