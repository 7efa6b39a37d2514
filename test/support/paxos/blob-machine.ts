/**
 * A state machine that records every command and can be made as large as a test needs: the command
 * `fill N` adds N MiB, equal on every node.
 */
import { Buffer } from "node:buffer";
import type { RestoreSink, SnapshotView, StateMachine } from "../../../src/log.ts";

const MIB = 1024 * 1024;
const COMMANDS_IN_CHUNK = 1_000;

export class BlobMachine implements StateMachine {
  commands: string[] = [];
  #blobs: readonly Uint8Array[] = [];

  readonly #keeps: number;

  /** @param keeps how many of the newest commands it keeps, at least */
  constructor(keeps = Number.POSITIVE_INFINITY) {
    this.#keeps = keeps;
  }

  get blobs(): number {
    return this.#blobs.length;
  }

  apply(command: Uint8Array): Uint8Array {
    const text = Buffer.from(command).toString();
    // Tests add padding after the second word, which matters only to the disk.
    this.commands.push(text.split(" ").slice(0, 2).join(" ").slice(0, 32));
    // A new array, because a snapshot may still read the old one.
    if (this.commands.length > 2 * this.#keeps) this.commands = this.commands.slice(-this.#keeps);
    const [, size] = /^fill (\d+)$/.exec(text) ?? [];
    if (size !== undefined) {
      this.#blobs = [
        ...this.#blobs,
        ...Array.from({ length: Number(size) }, (_, at) => blob(this.#blobs.length + at)),
      ];
    }
    return Buffer.from(String(this.commands.length));
  }

  /** Commands are only added to the array, so its current length is enough to freeze it. */
  capture(): SnapshotView {
    const { length } = this.commands;
    const blobs = this.#blobs;
    const { commands } = this;
    return {
      *chunks() {
        for (let at = 0; at < length; at += COMMANDS_IN_CHUNK) {
          yield Buffer.from(
            `C${JSON.stringify(commands.slice(at, Math.min(length, at + COMMANDS_IN_CHUNK)))}`,
          );
        }
        yield* blobs;
      },
      release: () => undefined,
    };
  }

  stage(): RestoreSink {
    const commands: string[] = [];
    const blobs: Uint8Array[] = [];
    return {
      write: (chunk) => {
        if (chunk[0] === 0x43) {
          for (const command of JSON.parse(Buffer.from(chunk.subarray(1)).toString())) {
            commands.push(command);
          }
        } else {
          blobs.push(chunk);
        }
      },
      finish: () => ({
        install: () => {
          this.commands = commands;
          this.#blobs = blobs;
        },
        discard: () => undefined,
      }),
      discard: () => undefined,
    };
  }
}

/** One MiB that does not begin with "C", which marks a chunk of commands. */
function blob(number: number): Uint8Array {
  const bytes = new Uint8Array(MIB).fill(number % 251);
  bytes[0] = 0;
  return bytes;
}
