/** Wraps the storage, transport and state machine of one process, to check and to disturb them. */

import assert from "node:assert/strict";
import { decodeUtf8Strict, encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { InvariantViolation } from "../../../../src/lib/base/invariant.ts";
import type { Prng } from "../../../../src/lib/base/prng.ts";
import type { AppliedAt, RestoreSink, SnapshotView, StateMachine } from "../../../../src/log.ts";
import { compareBallots } from "../../../../src/paxos/core/model/ballot.ts";
import type { Image } from "../../../../src/paxos/core/model/image.ts";
import type { PaxosMessage } from "../../../../src/paxos/core/model/messages.ts";
import type { LogStorage } from "../../../../src/paxos/storage/log-storage.ts";
import type { OpenTransport } from "../../../../src/paxos/transport/transport.ts";
import { defineTransport } from "../../../../src/paxos/transport/transport.ts";
import { systemError } from "../../../../src/testing/faulty-disk.ts";
import type { NodeWorld } from "../../../support/paxos/node-world.ts";
import type { OperationFault } from "./cases.ts";
import type { History } from "./history.ts";

/** The faults of one node, which outlast its processes. */
export interface Faults {
  operations: (OperationFault & { readonly lastsMs: number })[];
  /** Incoming messages wait until this time. */
  deafUntilMs: number;
}

export interface Surroundings {
  readonly world: NodeWorld;
  readonly history: History;
  readonly prng: Prng;
  /** The longest duration of an operation without a fault. */
  readonly diskMs: number;
  wait(ms: number): Promise<void>;
}

/** An entry that takes this long ends a turn, so that the next turn applies the rest. */
const SLOW_APPLY_MS = 11;
const CHUNK_COMMANDS = 25;

export function decodeChunk(chunk: Uint8Array): readonly string[] {
  return (decodeUtf8Strict(chunk) ?? "").split(",");
}

export class Probe implements StateMachine {
  commands: string[] = [];
  /** For each peer, when it sent the newest heartbeat reply that has arrived. */
  readonly echoedAt = new Map<number, number>();
  /** When a leader sent the newest reply to a forwarded read that has arrived. */
  readRepliedAt = 0;
  /** Whether an injected failure permits, or requires, the node to stop. */
  stop: "forbidden" | "permitted" | "required" = "forbidden";
  readonly #around: Surroundings;
  readonly #faults: Faults;
  readonly #crash: () => void;
  readonly #result = new Uint32Array(1);
  #storage: LogStorage | undefined;
  #durable: Image | undefined;
  #isWriting = false;
  #isCapturing = false;

  constructor(around: Surroundings, faults: Faults, crash: () => void) {
    this.#around = around;
    this.#faults = faults;
    this.#crash = crash;
  }

  /** Returns the index of the command, in a buffer that the next command overwrites. */
  apply(bytes: Uint8Array, { slot, epoch }: AppliedAt): Uint8Array {
    const { history, prng, world } = this.#around;
    const command = decodeUtf8Strict(bytes) ?? "";
    history.check(() => {
      assert(this.stop !== "required", "a node applies nothing after a failure");
      assert(slot <= (this.#durable?.last ?? 0), "an applied entry is on this disk");
      history.onApplied(this.commands.length, { command, slot, epoch });
    });
    if (this.#takeFault("apply") !== undefined) throw this.#fail("apply");
    if (this.#isCapturing) history.reached.add("applied during a capture");
    if (prng.chance(0.01)) world.timers.sleep(SLOW_APPLY_MS);
    this.#result[0] = this.commands.push(command) - 1;
    return new Uint8Array(this.#result.buffer);
  }

  capture(): SnapshotView {
    this.#around.history.check(() => assert(!this.#isCapturing, "one view is open at a time"));
    this.#isCapturing = true;
    const commands = [...this.commands];
    return {
      chunks: () => this.#encode(commands),
      release: () => {
        this.#isCapturing = false;
        commands.length = 0;
      },
    };
  }

  async *#encode(commands: readonly string[]): AsyncIterable<Uint8Array> {
    for (let at = 0; at < commands.length; at += CHUNK_COMMANDS) {
      const chunk = encodeUtf8(commands.slice(at, at + CHUNK_COMMANDS).join());
      yield await this.#operate("capture", async () => chunk);
      chunk.fill(0);
    }
  }

  stage(): RestoreSink {
    const { history } = this.#around;
    const chunks: Uint8Array[] = [];
    const discard = (): void => void chunks.splice(0);
    const install = (): void => {
      const commands = chunks.flatMap(decodeChunk);
      history.check(() => {
        assert(commands.length >= this.commands.length, "a snapshot undoes no command");
        const isPrefix = commands.every((each, at) => each === history.applied[at]?.command);
        assert(isPrefix, "a snapshot holds the applied commands");
      });
      this.commands = commands;
    };
    return {
      write: (chunk) => this.#operate("restore", async () => void chunks.push(chunk)),
      finish: () => ({ install, discard }),
      discard,
    };
  }

  /** Returns the IDs of the stored snapshots of a slot. */
  listSnapshots(slot: number): readonly string[] {
    const stored = this.#storage?.snapshots() ?? [];
    return stored.filter((meta) => meta.slot === slot).map(({ id }) => id);
  }

  wrapStorage(storage: LogStorage): LogStorage {
    const { history } = this.#around;
    this.#storage = storage;
    return override(storage, {
      recovered: () => {
        const recovered = storage.recovered();
        this.#durable = recovered.image;
        return recovered;
      },
      found: async (...founding) => {
        await this.#around.wait(this.#around.diskMs);
        await storage.found(...founding);
      },
      write: async (batch) => {
        history.check(() => assert(!this.#isWriting, "a write follows the success of the last"));
        this.#isWriting = true;
        await this.#operate("write", () => storage.write(batch));
        this.#isWriting = false;
        this.#durable = batch.image;
      },
      read: (range) => this.#operate("read", () => storage.read(range)),
      readSnapshot: (...part) => this.#operate("readSnapshot", () => storage.readSnapshot(...part)),
      stageSnapshot: async (id) => {
        const sink = await storage.stageSnapshot(id);
        return override(sink, {
          write: (chunk) => this.#operate("writeSnapshot", () => sink.write(chunk)),
          finish: (about) => this.#operate("finishSnapshot", () => sink.finish(about)),
        });
      },
    });
  }

  wrapTransport(open: OpenTransport, storage: LogStorage): OpenTransport {
    const { history, world } = this.#around;
    return defineTransport(async (identity, receiver, defaults) => {
      const onMessage: typeof receiver.onMessage = (from, message) => {
        const sentAt = history.repliedAt.get(nameReply(from.node, storage.node, message)) ?? 0;
        const deliver = (): void => {
          this.#onReceived(from.node, message, sentAt);
          receiver.onMessage(from, message);
        };
        const delayMs = this.#faults.deafUntilMs - world.timers.now();
        if (delayMs > 0) world.timers.after(delayMs, deliver);
        else deliver();
      };
      const transport = await open(identity, { ...receiver, onMessage }, defaults);
      return override(transport, {
        sendForming: (to, message) => {
          const { type } = storage.founding;
          history.check(() => {
            assert(
              message.type === "form-hello" || type !== "unformed",
              "a sent pledge is durable",
            );
            assert(message.type !== "formed" || type === "formed", "a reported cluster is durable");
          });
          transport.sendForming(to, message);
        },
        send: (to, message) => {
          history.check(() => this.#checkSent(message));
          history.repliedAt.set(nameReply(storage.node, to, message), history.stamp());
          transport.send(to, message);
        },
      });
    });
  }

  #onReceived(from: number, { type }: PaxosMessage, sentAt: number): void {
    if (type === "read-reply") this.readRepliedAt = Math.max(this.readRepliedAt, sentAt);
    if (type !== "heartbeat-reply") return;
    this.echoedAt.set(from, Math.max(this.echoedAt.get(from) ?? 0, sentAt));
  }

  #checkSent(message: PaxosMessage): void {
    assert(this.stop !== "required", "a node sends nothing after a failure");
    assert(this.#durable !== undefined, "only a member sends messages");
    const { promised, accepted, last } = this.#durable;
    if (message.type === "prepare" || message.type === "promise" || message.type === "accept") {
      assert(compareBallots(promised, message.ballot) >= 0, "a ballot is durable when it is sent");
    } else if (message.type === "accepted") {
      const order = compareBallots(accepted, message.ballot) || last - message.through;
      assert(order >= 0, "entries are durable when they are acknowledged");
    }
  }

  /** I5. Whether `error` reports an injected failure that permits the node to stop. */
  explains(error: unknown): boolean {
    if (this.stop === "forbidden" || error instanceof InvariantViolation) return false;
    return /\w+ failed: (ENOSPC|EIO): \/data/.test(String(error));
  }

  async #operate<T>(operation: OperationFault["operation"], run: () => Promise<T>): Promise<T> {
    const { prng, diskMs, wait } = this.#around;
    const fault = this.#takeFault(operation);
    await wait(fault?.effect === "stall" ? fault.lastsMs : prng.next() * diskMs);
    if (fault?.effect === "fail") throw this.#fail(operation);
    // A node survives these failures, so they can be frequent.
    if (isSnapshotWrite(operation) && prng.chance(0.02)) throw this.#fail(operation);
    const result = await run();
    if (fault?.effect === "fail afterwards") throw this.#fail(operation);
    if (fault?.effect === "crash afterwards") this.#crash();
    return result;
  }

  #takeFault(operation: OperationFault["operation"]): Faults["operations"][number] | undefined {
    const { operations } = this.#faults;
    const fault = operations.find((each) => each.operation === operation);
    if (fault === undefined || fault.after-- > 0) return undefined;
    operations.splice(operations.indexOf(fault), 1);
    return fault;
  }

  #fail(operation: OperationFault["operation"]): Error {
    this.#around.history.reached.add(`${operation} failed`);
    if (operation === "write" || operation === "apply") this.stop = "required";
    else if (this.stop === "forbidden" && !isSnapshotWrite(operation)) this.stop = "permitted";
    const isFull = this.#around.prng.chance(0.5);
    const cause = systemError(isFull ? "ENOSPC" : "EIO", "/data");
    return new OracleError("TSO_STORAGE", `${operation} failed: ${cause.message}`, { cause });
  }
}

function isSnapshotWrite(operation: OperationFault["operation"]): boolean {
  return operation === "writeSnapshot" || operation === "finishSnapshot";
}

/** Identifies a reply at both ends of its link. Other messages have no name. */
function nameReply(from: number, to: number, message: PaxosMessage): string {
  if (message.type === "read-reply") return `${to} read ${message.id.boot} ${message.id.count}`;
  if (message.type !== "heartbeat-reply") return "";
  return `${from} ${to} ${message.round} ${message.readSeq}`;
}

/** Replaces some methods of an object that has private fields. */
function override<T extends object>(target: T, methods: NoInfer<Partial<T>>): T {
  return new Proxy(target, {
    get: (_, name) => {
      const value: unknown = Reflect.get(name in methods ? methods : target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
