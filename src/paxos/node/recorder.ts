/**
 * Records the latest inputs of a replica: a checkpoint of its state, and every input and random
 * number since then. If an invariant is violated, the recording can be saved and replayed elsewhere
 * (`npm run sim -- --replay FILE`).
 */

import { deserialize, serialize } from "node:v8";
import { crc32 } from "node:zlib";
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { type Prng, prngFrom } from "../../lib/base/prng.ts";
import { type Checkpoint, restoreCheckpoint, takeCheckpoint } from "../core/checkpoint.ts";
import type { Input } from "../core/model/effects.ts";
import { bytesOfInput } from "../core/model/input-bytes.ts";
import type { CoreOptions } from "../core/model/options.ts";
import type { PaxosReplica } from "../core/replica.ts";
import type { StepObserver } from "../turn/turn.ts";

export interface RecorderLimits {
  /** The number of inputs between two checkpoints. @defaultValue 10000 */
  readonly inputsMax: number;
  /** The size of the payloads and records in those inputs, in bytes. @defaultValue 16 MiB */
  readonly bytesMax: number;
}

const LIMITS: RecorderLimits = { inputsMax: 10_000, bytesMax: 16 * 1024 * 1024 };

interface Step {
  readonly inputs: readonly Input[];
  readonly nowMs: number;
}

/**
 * Everything that happened since a checkpoint. A segment lives long enough to reach the old
 * generation of the heap, so it has a few flat arrays instead of objects for each step.
 */
interface Segment {
  readonly checkpoint: Checkpoint;
  /** The inputs of all steps. */
  readonly inputs: Input[];
  /** For each step, the index of its first input. */
  readonly starts: number[];
  /** For each step, its `nowMs`. */
  readonly times: number[];
  readonly draws: number[];
}

/** A run that can be replayed. */
export interface RecordedRun {
  readonly options: CoreOptions;
  readonly checkpoint: Checkpoint;
  readonly steps: Step[];
  /** Random numbers, in the order in which they were drawn. */
  readonly draws: number[];
}

export class InputRecorder {
  readonly #options: CoreOptions;
  readonly #limits: RecorderLimits;
  #current: Segment | undefined;
  /** Kept so that a fault right after a checkpoint still has a history. */
  #previous: Segment | undefined;
  /** The size of the payloads and records in `#current`. */
  #bytes = 0;
  /** The generator to pass to the replica. It records every number that is drawn. */
  readonly random: Prng;

  constructor(options: CoreOptions, random: Prng, limits: RecorderLimits = LIMITS) {
    this.#options = options;
    this.#limits = limits;
    this.random = prngFrom(() => {
      const drawn = random.next();
      this.#current?.draws.push(drawn);
      return drawn;
    });
  }

  readonly beforeStep: StepObserver = (replica, inputs, nowMs) => {
    let segment = this.#current;
    if (
      segment === undefined ||
      segment.inputs.length > this.#limits.inputsMax ||
      this.#bytes > this.#limits.bytesMax
    ) {
      this.#previous = segment;
      segment = {
        checkpoint: takeCheckpoint(replica),
        inputs: [],
        starts: [],
        times: [],
        draws: [],
      };
      this.#current = segment;
      this.#bytes = 0;
    }
    segment.starts.push(segment.inputs.length);
    segment.times.push(nowMs);
    for (const input of inputs) {
      segment.inputs.push(input);
      this.#bytes += bytesOfInput(input);
    }
  };

  /** Returns the recording so far, or undefined before the first step. */
  run(): RecordedRun | undefined {
    const { checkpoint } = this.#previous ?? this.#current ?? {};
    if (checkpoint === undefined) return undefined;
    const segments = [this.#previous, this.#current].filter((segment) => segment !== undefined);
    return {
      options: this.#options,
      checkpoint,
      steps: segments.flatMap(listSteps),
      draws: segments.flatMap(({ draws }) => draws),
    };
  }
}

function listSteps({ inputs, starts, times }: Segment): Step[] {
  return times.map((nowMs, step) => ({
    inputs: inputs.slice(starts[step], starts[step + 1]),
    nowMs,
  }));
}

const MAGIC = "tsoracle paxos run 1\n";

/** Encodes a run as the contents of a file that `decodeRun` can read. */
export function encodeRun(run: RecordedRun): Uint8Array {
  const content = serialize(run);
  return Buffer.concat([Buffer.from(`${MAGIC}${checksum(content)}\n`), content]);
}

/** Whether `bytes` begins with the header of a recorded run. */
export function isRecordedRun(bytes: Uint8Array): boolean {
  return Buffer.from(bytes.subarray(0, MAGIC.length)).equals(Buffer.from(MAGIC));
}

/**
 * @throws OracleError TSO_WRONG_FORMAT if this is not a recorded run, or is truncated or damaged.
 */
export function decodeRun(bytes: Uint8Array): RecordedRun {
  if (!isRecordedRun(bytes)) throw new OracleError("TSO_WRONG_FORMAT", "not a recorded run");
  const content = bytes.subarray(MAGIC.length + CHECKSUM_LENGTH + 1);
  const expected = Buffer.from(
    bytes.subarray(MAGIC.length, MAGIC.length + CHECKSUM_LENGTH),
  ).toString("latin1");
  if (checksum(content) !== expected) {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      "the recorded run is truncated or damaged: its checksum does not match",
    );
  }
  try {
    return deserialize(content);
  } catch (error) {
    // The checksum matches, so an incompatible release of Node wrote it.
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `the recorded run cannot be read by this release of Node: ${messageOf(error)}`,
      { cause: error },
    );
  }
}

const CHECKSUM_LENGTH = 8;

function checksum(content: Uint8Array): string {
  return crc32(content).toString(16).padStart(CHECKSUM_LENGTH, "0");
}

export interface Replayed {
  readonly replica: PaxosReplica;
  /** The number of steps that were replayed. */
  readonly steps: number;
  /** The error that the last step threw, or the reason why the replica stopped itself. */
  readonly fault: unknown;
}

/** Replays a run up to its end or its fault. */
export function replayRun({ options, checkpoint, steps, draws }: RecordedRun): Replayed {
  let drawn = 0;
  const random = prngFrom(() => draws[drawn++] ?? 0);
  const replica = restoreCheckpoint(checkpoint, options, random);
  for (const [index, { inputs, nowMs }] of steps.entries()) {
    try {
      const { fence } = replica.step(inputs, nowMs);
      if (fence !== undefined) return { replica, steps: index + 1, fault: fence };
    } catch (error) {
      return { replica, steps: index + 1, fault: error };
    }
  }
  return { replica, steps: steps.length, fault: undefined };
}
