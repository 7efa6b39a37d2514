/**
 * Runs a log node. It prints log events and leadership changes on stdout as JSON lines, and
 * receives proposals from its parent over IPC. After a fatal error, it prints the reason and exits
 * with 1.
 */
import { Buffer } from "node:buffer";
import type { FailpointName } from "../../../../src/lib/base/failpoint-sites.ts";
import type { Logger } from "../../../../src/lib/base/logger.ts";
import { PaxosNode } from "../../../../src/paxos/node/node.ts";
import type { PaxosNodeOptions } from "../../../../src/paxos/node/options.ts";
import { openWal } from "../../../../src/paxos/storage/wal.ts";
import { grpcTransport } from "../../../../src/paxos/transport/grpc.ts";
import type { PeerTransportOptions } from "../../../../src/paxos/transport/options.ts";
import { armFailures } from "../../../../src/testing/failpoints/arm.ts";
import { BlobMachine } from "../../paxos/blob-machine.ts";

/** The first argument, as JSON. */
export interface LogProcessOptions extends Pick<PaxosNodeOptions, "init" | "core" | "diskRoom"> {
  readonly node: number;
  readonly peers: string;
  readonly listen: string;
  readonly directory: string;
  readonly segmentBytes?: number | undefined;
  /** The number of recent commands that the state machine must keep. */
  readonly forgets?: number | undefined;
  readonly transport?: PeerTransportOptions | undefined;
  /** The failpoint at which the process kills itself. */
  readonly dies?: Arm | undefined;
}

/** A request from the parent. The response carries the same `number`. */
export interface Asked {
  readonly number: number;
  /** The command to propose. Without one, the request reads all commands. */
  readonly text?: string | undefined;
  readonly what?: "status" | undefined;
  /** Blocks for `blockMs` in an announced pause, and then proposes `text`. */
  readonly blockMs?: number | undefined;
  readonly arm?: Arm | undefined;
  /** Generates proposals at this rate, for this duration. */
  readonly load?:
    | { readonly perSecond: number; readonly seconds: number; readonly bytes?: number }
    | undefined;
}
/** The measurements of a run under load. */
export interface LoadFigures {
  readonly applied: number;
  readonly others: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly mostMs: number;
  readonly heapBytesMost: number;
  readonly rssBytesMost: number;
}
export interface Arm {
  readonly site: FailpointName;
  readonly nth: number;
}
export interface Told {
  readonly number: number;
  readonly answer: unknown;
}

const json = (value: unknown): string =>
  JSON.stringify(value, (_, part) => (typeof part === "bigint" ? `${part}` : part));
const say = (line: object): void => void process.stdout.write(`${json(line)}\n`);
const at = (level: string) => (fields: object, text: string) => say({ level, text, ...fields });
const logger: Logger = {
  debug: at("debug"),
  info: at("info"),
  warn: at("warn"),
  error: at("error"),
};

function block(ms: number): void {
  say({ text: "blocking" });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** Applying the command "block MS" blocks the process. */
class SlowMachine extends BlobMachine {
  override apply(command: Uint8Array): Uint8Array {
    const ms = /^block (\d+)$/.exec(Buffer.from(command.subarray(0, 16)).toString())?.[1];
    if (ms !== undefined) block(Number(ms));
    return super.apply(command);
  }
}

/** Dies when the site is reached for the `nth` time, counted from when it is armed. */
function dieAt(arm: Arm): void {
  armFailures([{ ...arm, action: "kill" }]);
}

async function run({
  node: id,
  peers,
  listen,
  directory,
  segmentBytes,
  init,
  core,
  diskRoom,
  dies,
  forgets,
  transport,
}: LogProcessOptions): Promise<void> {
  const machine = new SlowMachine(forgets);
  if (dies !== undefined) dieAt(dies);
  const storage = await openWal({ directory, node: id, segmentBytes });
  const node = await PaxosNode.start({
    storage,
    machine,
    peers,
    init,
    core,
    diskRoom,
    logger,
    transport: grpcTransport({ listen, ...transport }),
  });
  process.on("message", async ({ number, text, what, arm, load, blockMs }: Asked) => {
    if (arm !== undefined) dieAt(arm);
    let answer: unknown;
    if (load !== undefined) answer = await underLoad(node, load);
    else if (what === "status") answer = statusOf(node);
    else if (text === undefined) answer = await all(node, machine);
    else answer = await propose(node, text, blockMs);
    process.send?.({ number, answer: JSON.parse(json(answer)) } satisfies Told);
  });
  for await (const { role } of node.leadership()) say({ role });
  await node.done;
}

async function propose(node: PaxosNode, text: string, blockMs?: number): Promise<unknown> {
  const { epoch } = node.status();
  if (blockMs === undefined || epoch === undefined) return node.propose(Buffer.from(text));
  const outcome = await node.pause(epoch, 600_000, () => {
    block(blockMs);
    return node.propose(Buffer.from(text), { epoch });
  });
  return outcome ?? { type: "not-paused" };
}

function statusOf(node: PaxosNode): object {
  const { heapUsed, rss } = process.memoryUsage();
  return { ...node.status(), heapBytes: heapUsed, rssBytes: rss };
}

/** Sends proposals at a fixed rate, without waiting for earlier ones to be answered. */
async function underLoad(
  node: PaxosNode,
  { perSecond, seconds, bytes = 100 }: NonNullable<Asked["load"]>,
): Promise<LoadFigures> {
  const times: number[] = [];
  let others = 0;
  let heapBytesMost = 0;
  let rssBytesMost = 0;
  const propose = async (): Promise<void> => {
    const began = performance.now();
    const { type } = await node.propose(new Uint8Array(bytes));
    if (type === "applied") times.push(performance.now() - began);
    else others += 1;
  };
  const open = new Set<Promise<void>>();
  const began = performance.now();
  for (let count = 0; performance.now() - began < seconds * 1000;) {
    for (const due = ((performance.now() - began) / 1000) * perSecond; count < due; count++) {
      const one = propose().finally(() => open.delete(one));
      open.add(one);
    }
    const { heapUsed, rss } = process.memoryUsage();
    heapBytesMost = Math.max(heapBytesMost, heapUsed);
    rssBytesMost = Math.max(rssBytesMost, rss);
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  await Promise.all([...open]);
  times.sort((a, b) => a - b);
  const at = (part: number): number =>
    times[Math.min(times.length - 1, Math.floor(times.length * part))] ?? Number.NaN;
  return {
    applied: times.length,
    others,
    p50Ms: at(0.5),
    p99Ms: at(0.99),
    mostMs: at(1),
    heapBytesMost,
    rssBytesMost,
  };
}

/**
 * Returns the commands that have been decided so far, or the error message if the barrier fails.
 */
async function all(node: PaxosNode, machine: BlobMachine): Promise<unknown> {
  try {
    await node.barrier();
    return machine.commands;
  } catch (error) {
    return String(error);
  }
}

run(JSON.parse(process.argv[2] ?? "{}")).catch((fault: unknown) => {
  process.stderr.write(`${fault instanceof Error ? fault.message : fault}\n`, () =>
    process.exit(1),
  );
});
