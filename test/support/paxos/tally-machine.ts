/** A small state machine of named counters, which can be any part of a compound entry. */
import { setImmediate as turnOver } from "node:timers/promises";
import { decodeUtf8Strict, encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import type {
  AppliedAt,
  Draft,
  RestoreSink,
  SnapshotView,
  StateMachine,
} from "../../../src/log.ts";

/** The highest value of a tally. A command that would exceed it is refused. */
export const TALLY_MAX = 9;
/** The tally whose results and refusals are empty. */
export const SILENT_TALLY = "_";

/** The command `a3` adds 3 to the tally `a` and returns its new value. */
export class TallyMachine implements StateMachine {
  tallies = new Map<string, number>();
  /** How many drafts are neither committed nor abandoned. */
  open = 0;
  readonly #isSlow: boolean;

  /** @param isSlow whether its snapshots take many turns of the event loop */
  constructor(isSlow = false) {
    this.#isSlow = isSlow;
  }

  /** The result also contains the results of earlier parts of the entry, if there are any. */
  apply(command: Uint8Array, { earlier }: AppliedAt): Uint8Array {
    const { result } = add(this.tallies, command);
    return encodeUtf8([result, ...earlier].map(decodeUtf8Strict).join(" after "));
  }

  check(command: Uint8Array): Uint8Array | undefined {
    const { accepted, result } = add(new Map(this.tallies), command);
    return accepted ? undefined : result;
  }

  draft(): Draft {
    const tallies = new Map(this.tallies);
    this.open += 1;
    return {
      apply: (command) => add(tallies, command),
      commit: () => {
        this.open -= 1;
        this.tallies = tallies;
      },
      abandon: () => {
        this.open -= 1;
      },
    };
  }

  /** One chunk for each tally. */
  capture(): SnapshotView {
    const chunks = [...this.tallies].map(([key, value]) => encodeUtf8(`${key}${value}`));
    return { chunks: () => (this.#isSlow ? slowly(chunks) : chunks), release: () => undefined };
  }

  stage(): RestoreSink {
    const tallies = new Map<string, number>();
    const prepared = {
      install: () => {
        this.tallies = tallies;
      },
      discard: () => undefined,
    };
    return {
      write: (chunk) => {
        add(tallies, chunk);
        return this.#isSlow ? turnOver() : undefined;
      },
      finish: () => (this.#isSlow ? turnOver().then(() => prepared) : prepared),
      discard: () => undefined,
    };
  }
}

function add(
  tallies: Map<string, number>,
  command: Uint8Array,
): { readonly accepted: boolean; readonly result: Uint8Array } {
  const text = decodeUtf8Strict(command) ?? "";
  if (text === "throw") throw new Error("this machine has a bug");
  const key = text.slice(0, 1);
  const value = (tallies.get(key) ?? 0) + Number(text.slice(1));
  const toResult = (message: string) => encodeUtf8(key === SILENT_TALLY ? "" : message);
  if (value > TALLY_MAX) return { accepted: false, result: toResult(`${key} is full`) };
  tallies.set(key, value);
  return { accepted: true, result: toResult(`${key}${value}`) };
}

async function* slowly(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  for (const chunk of chunks) {
    await turnOver();
    yield chunk;
  }
}
