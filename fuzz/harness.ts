/**
 * Mutates valid inputs at random and runs a target with them. At the first input for which the
 * target fails or uses too much time or memory, prints that input and exits with 1.
 *
 *     npx tsx fuzz/TARGET.ts [--seconds N | --executions N] [--seed N] [--input HEX]
 *
 *     --seconds N       stops after N seconds, 10 by default
 *     --executions N    stops after N inputs, however long they take
 *     --seed N          the seed that determines the inputs; random by default
 *     --input HEX       runs the target once, with this input
 */

import { setImmediate } from "node:timers/promises";
import { parseArgs } from "node:util";
import { getHeapStatistics } from "node:v8";
import { createPrng, type Prng } from "../src/base/prng.ts";

export interface FuzzTarget {
  readonly name: string;
  /** Valid inputs, from which all other inputs are derived. */
  readonly corpus: readonly Uint8Array[];
  /** Byte strings that random mutations would rarely produce. They are spliced into inputs. */
  readonly words?: readonly Uint8Array[];
  /** Throws if the target fails. May modify the bytes. */
  run(bytes: Uint8Array): void | Promise<void>;
}

/** The number of inputs per turn of the event loop. */
const TURN = 64;

interface Thrown {
  readonly thrown: unknown;
}

export interface FuzzReport {
  readonly executions: number;
  readonly failure?: { readonly input: Uint8Array; readonly error: unknown };
}

export interface FuzzOptions {
  readonly seed: number;
  /** Called before each execution with the number of executions so far. */
  readonly shouldContinue: (executions: number) => boolean;
  /** The limits for a single input. @defaultValue 1 s of CPU time, 200 MB */
  readonly limits?: Limits | undefined;
}

interface Limits {
  readonly ms: number;
  readonly mb: number;
}

/** Runs `target` with its corpus and then with mutated inputs, until it fails or time is up. */
export async function fuzz(
  target: FuzzTarget,
  { seed, shouldContinue, limits = { ms: 1_000, mb: 200 } }: FuzzOptions,
): Promise<FuzzReport> {
  const random = createPrng(seed);
  for (let executions = 0; shouldContinue(executions); executions++) {
    const input = target.corpus[executions] ?? mutate(random, target);
    const startedAt = performance.now();
    const before = memoryMb();
    let error = await errorOf(target, input);
    const ms = performance.now() - startedAt;
    const mb = memoryMb() - before;
    if (mb > limits.mb) error ??= excess("MB", mb, limits.mb);
    if (ms > limits.ms) error ??= await slownessOf(target, input, limits.ms);
    if (error !== undefined) {
      return { executions: executions + 1, failure: { input, error: error.thrown } };
    }
    if (!shouldContinue(executions + 1)) return { executions: executions + 1 };
    // A target with an in-memory disk never yields, so its immediates would otherwise never run.
    if (executions % TURN === 0) await setImmediate();
  }
  return { executions: 0 };
}

/** Parses the command line and runs the target. */
export async function main(target: FuzzTarget): Promise<void> {
  const { values } = parseArgs({
    options: {
      seconds: { type: "string" },
      executions: { type: "string" },
      seed: { type: "string" },
      input: { type: "string" },
    },
  });
  if (values.input !== undefined) {
    // An error from the target terminates the program with a stack trace.
    await target.run(new Uint8Array(Buffer.from(values.input, "hex")));
    console.log(`${target.name}: this input passes`);
    return;
  }
  const seed = Number(values.seed ?? Date.now() % 2 ** 32);
  const until = performance.now() + 1_000 * Number(values.seconds ?? 10);
  const wanted = values.executions === undefined ? undefined : Number(values.executions);
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0; // most inputs are rejected, and capturing stacks is slow
  const { executions, failure } = await fuzz(target, {
    seed,
    shouldContinue: (count) =>
      wanted === undefined ? count % 64 !== 0 || performance.now() < until : count < wanted,
  });
  console.log(
    `${target.name}: ${executions} executions, seed ${seed}, ${Math.round(processorMs() / 1_000)} s of processor time`,
  );
  if (failure === undefined) return;
  Error.stackTraceLimit = stackTraceLimit;
  console.log((await errorOf(target, failure.input))?.thrown ?? failure.error);
  console.log(
    `run it again: npx tsx fuzz/${target.name}.ts --input ${Buffer.from(failure.input).toString("hex")}`,
  );
  process.exitCode = 1;
}

/** Repeats a slow input and measures its CPU time, in case the first run waited for a CPU. */
async function slownessOf(
  target: FuzzTarget,
  input: Uint8Array,
  most: number,
): Promise<Thrown | undefined> {
  const startedAt = processorMs();
  await errorOf(target, input);
  const ms = processorMs() - startedAt;
  return ms > most ? excess("ms", ms, most) : undefined;
}

function excess(unit: string, found: number, most: number): Thrown {
  return { thrown: new Error(`it takes ${Math.round(found)} ${unit}, and may take ${most}`) };
}

function processorMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** Includes garbage that has not been collected yet. */
function memoryMb(): number {
  const { used_heap_size: heap, external_memory: buffers } = getHeapStatistics();
  return (heap + buffers) / 2 ** 20;
}

async function errorOf(target: FuzzTarget, input: Uint8Array): Promise<Thrown | undefined> {
  try {
    await target.run(new Uint8Array(input));
    return undefined;
  } catch (thrown) {
    return { thrown };
  }
}

/** Applies one to four mutations to a valid input. */
export function mutate(random: Prng, inputs: Inputs): Uint8Array {
  let bytes = pickFrom(random, inputs.corpus);
  for (let changes = 1 + random.below(4); changes > 0; changes--) {
    bytes = random.pick(MUTATIONS)(random, bytes, inputs);
  }
  return bytes;
}

type Inputs = Pick<FuzzTarget, "corpus" | "words">;
type Mutation = (random: Prng, bytes: Uint8Array, inputs: Inputs) => Uint8Array;

/** Boundary values that often break code that reads lengths and counts. */
const EDGES = [
  0, 1, 0x1f, 0x7f, 0x80, 0xff, 0x100, 0x7fff, 0xffff, 0x1_0000, 0x7fff_ffff, 0x8000_0000,
  0xffff_ffff,
] as const;

const flipBit: Mutation = (random, bytes) => {
  const changed = bytes.slice();
  const position = random.below(bytes.length);
  changed[position] = (changed[position] ?? 0) ^ (1 << random.below(8));
  return changed;
};
const setByte: Mutation = (random, bytes) => {
  const changed = bytes.slice();
  changed[random.below(bytes.length)] = random.below(256);
  return changed;
};
/** Writes a number of one to eight bytes in either byte order, which may hit a length field. */
const setLength: Mutation = (random, bytes) => {
  const width = random.pick([1, 2, 4, 8]);
  const value = random.chance(0.5)
    ? random.pick(EDGES)
    : Math.max(0, bytes.length + random.below(5) - 2);
  const field = new Uint8Array(8);
  new DataView(field.buffer).setBigUint64(0, BigInt(value));
  const low = field.subarray(8 - width);
  const position = random.below(bytes.length);
  return join(
    bytes.subarray(0, position),
    random.chance(0.5) ? low : low.toReversed(),
    bytes.subarray(position + width),
  );
};
const truncate: Mutation = (random, bytes) => bytes.subarray(0, random.below(bytes.length + 1));
const remove: Mutation = (random, bytes) => {
  const [from, to] = range(random, bytes);
  return join(bytes.subarray(0, from), bytes.subarray(to));
};
const insert: Mutation = (random, bytes) => {
  const position = random.below(bytes.length + 1);
  const noise = Uint8Array.from({ length: 1 + random.below(8) }, () => random.below(256));
  return join(bytes.subarray(0, position), noise, bytes.subarray(position));
};
const repeat: Mutation = (random, bytes) => {
  const [from, to] = range(random, bytes);
  const part = bytes.subarray(from, to);
  return join(
    bytes.subarray(0, to),
    ...Array.from({ length: 1 + random.below(3) }, () => part),
    bytes.subarray(to),
  );
};
/** Joins the beginning of one input and the end of another. */
const splice: Mutation = (random, bytes, { corpus }) => {
  const other = pickFrom(random, corpus);
  return join(
    bytes.subarray(0, random.below(bytes.length + 1)),
    other.subarray(random.below(other.length + 1)),
  );
};

const writeWord: Mutation = (random, bytes, { words = [] }) => {
  const word = pickFrom(random, words);
  const position = random.below(bytes.length + 1);
  return join(
    bytes.subarray(0, position),
    word,
    bytes.subarray(position + random.pick([0, 1, 9, word.length])),
  );
};

/** Mutations that are chosen more often than the others. */
const FREQUENT = [flipBit, setByte, setLength, writeWord] as const;
const MUTATIONS: readonly [Mutation, ...Mutation[]] = [
  ...FREQUENT,
  ...FREQUENT,
  truncate,
  remove,
  insert,
  repeat,
  splice,
];

function range(random: Prng, bytes: Uint8Array): readonly [from: number, to: number] {
  const from = random.below(bytes.length + 1);
  return [from, from + random.below(Math.min(bytes.length - from, 64) + 1)];
}

function pickFrom(random: Prng, corpus: readonly Uint8Array[]): Uint8Array {
  return corpus[random.below(corpus.length)] ?? new Uint8Array();
}

function join(...parts: readonly Uint8Array[]): Uint8Array {
  const joined = new Uint8Array(parts.reduce((length, part) => length + part.length, 0));
  let at = 0;
  for (const part of parts) {
    joined.set(part, at);
    at += part.length;
  }
  return joined;
}
