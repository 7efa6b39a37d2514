/** Saves and restores one snapshot of the whole machine, and trims the log behind it. */
import { isBytes, kindOf } from "../base/encoding/bytes.ts";
import { createCodec, optional, record, text, whole } from "../base/encoding/shape.ts";
import { invalidOption, messageOf, OracleError } from "../base/errors.ts";
import { failpoint } from "../base/failpoints.ts";
import { encodeSnapshot, SnapshotReader } from "../disk/snapshot-format.ts";
import type { SnapshotView } from "../log.ts";
import type { Context } from "./context.ts";
import type { Leader, Progress } from "./replica.ts";

export interface Snapshot {
  readonly progress: Progress;
  readonly chunks: readonly Uint8Array[];
}

const progressCodec = createCodec(
  "the head of a snapshot of a host's log",
  1,
  record<Progress>({
    position: whole(),
    digest: whole(),
    epoch: whole(),
    crc: optional(whole()),
    slot: whole(),
    leader: optional(
      record<Leader>({ node: whole(), writer: text, serial: whole(), position: whole() }),
    ),
  }),
);

/** The size of the entries after which a snapshot is due, however few they are. */
const SNAPSHOT_BYTES = 64 * 1024 * 1024;
/** The time limit of an operation on a snapshot, as a multiple of `deadlineMs`. */
const DEADLINES = 30;
/** The time for which encoding may keep the event loop busy. */
const SLICE_MS = 5;
/** The reads of a snapshot that must exist, because a replica of the store can lag. */
const READS = { count: 4, pauseMs: 250 };

export class Snapshots {
  readonly #context: Context;
  /** The position of the last snapshot that this node has saved or restored. */
  #position = 0;
  /** The replica's totals at the last attempt. */
  #totals = { entries: 0, bytes: 0 };
  #running: Promise<unknown> | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Takes a snapshot if one is due. The log stays back to the previous one, for lagging nodes. */
  takeIfDue(): void {
    const { replica, options } = this.#context;
    const { entries, bytes } = replica.totals;
    const isDue =
      entries - this.#totals.entries >= options.snapshotEntries ||
      bytes - this.#totals.bytes >= SNAPSHOT_BYTES;
    if (!isDue || this.#running !== undefined) return;
    this.take("previous").catch((error) => this.#context.onFailure("a snapshot", error));
  }

  /** @param trimsTo the snapshot before which entries are deleted */
  async take(trimsTo: "previous" | "new"): Promise<void> {
    while (this.#running !== undefined) await this.#running;
    const taking = this.#take(trimsTo).finally(() => {
      this.#running = undefined;
    });
    this.#running = taking.catch(() => undefined);
    return taking;
  }

  /**
   * Takes the first snapshot, and then saves an older one as a paused node could. A backend that
   * overwrites the newer one is thus found before any entry depends on it.
   */
  async takeFirst(): Promise<void> {
    await this.take("previous");
    await this.#save(0, await this.#encode({ ...this.#context.replica.progress, position: 0 }, []));
    await this.#checkSaved(this.#position);
  }

  /**
   * Returns the newest snapshot. The one at position 0 has no state, and does not count.
   * @throws OracleError TSO_WRONG_FORMAT or TSO_DEADLINE, or an error of the backend
   */
  async load(): Promise<Snapshot | undefined> {
    const bytes = await this.#call("loadSnapshot", () =>
      this.#context.options.backend.loadSnapshot(),
    );
    const snapshot = bytes === undefined || bytes === null ? undefined : decodeSnapshot(bytes);
    return snapshot?.progress.position === 0 ? undefined : snapshot;
  }

  /** Returns the newest snapshot if it includes `position`. @throws as `load` */
  async find(position: number): Promise<Snapshot | undefined> {
    const { world, stopping } = this.#context;
    for (let count = 0; count < READS.count; count++) {
      if (count > 0) await world.timers.wait(READS.pauseMs, stopping.signal);
      const snapshot = await this.load();
      if (snapshot !== undefined && snapshot.progress.position >= position) return snapshot;
    }
    return undefined;
  }

  /** @throws any exception of the machine */
  async install({ progress, chunks }: Snapshot): Promise<void> {
    const { options, replica, stopping } = this.#context;
    const sink = options.machine.stage();
    try {
      for (const chunk of chunks) await sink.write(chunk);
      await failpoint("host-log/before-install");
      stopping.signal.throwIfAborted();
    } catch (error) {
      sink.discard();
      throw error;
    }
    (await sink.finish()).install();
    replica.restore(progress);
    this.#position = progress.position;
    this.#totals = { ...replica.totals };
    options.logger.info(
      { event: "host-log-restored", position: progress.position },
      "restored a snapshot",
    );
  }

  async #take(trimsTo: "previous" | "new"): Promise<void> {
    const { replica, options, stopping } = this.#context;
    stopping.signal.throwIfAborted();
    const { progress } = replica;
    const view = this.#capture();
    this.#totals = { ...replica.totals };
    let bytes: Uint8Array;
    try {
      bytes = await this.#encode(progress, view.chunks());
    } finally {
      view.release();
    }
    await failpoint("host-log/before-save");
    await this.#save(progress.position, bytes);
    await this.#checkSaved(progress.position);
    const before = trimsTo === "new" ? progress.position : this.#position;
    this.#position = Math.max(this.#position, progress.position);
    await failpoint("host-log/before-trim");
    if (before > 0) await this.#call("trim", () => options.backend.trim(before));
  }

  #capture(): SnapshotView {
    try {
      return this.#context.options.machine.capture();
    } catch (error) {
      this.#context.stopping.abort(error);
      throw error;
    }
  }

  async #encode(
    progress: Progress,
    chunks: ReturnType<SnapshotView["chunks"]>,
  ): Promise<Uint8Array> {
    const { world, stopping } = this.#context;
    async function* withHead(): AsyncGenerator<Uint8Array> {
      yield progressCodec.encode(progress);
      yield* chunks;
    }
    const parts: Uint8Array[] = [];
    let since = world.timers.now();
    for await (const part of encodeSnapshot(withHead())) {
      parts.push(Buffer.from(part)); // The machine may reuse its buffer.
      if (world.timers.now() - since < SLICE_MS) continue;
      await new Promise<void>((resolve) => world.timers.soon(resolve));
      stopping.signal.throwIfAborted();
      since = world.timers.now();
    }
    return Buffer.concat(parts);
  }

  #save(position: number, bytes: Uint8Array): Promise<unknown> {
    return this.#call("saveSnapshot", () =>
      this.#context.options.backend.saveSnapshot(position, bytes),
    );
  }

  /** Reads a snapshot back, because after a trim it is the only copy of the state. */
  async #checkSaved(position: number): Promise<void> {
    if ((await this.find(position)) !== undefined) return;
    throw invalidOption(
      `the backend has saved a snapshot at position ${position}, but loadSnapshot() returns an older one or none. Store each snapshot under its position, and load the one with the highest number`,
    );
  }

  #call<T>(operation: string, work: () => Promise<T>): Promise<T> {
    return this.#context.within(DEADLINES * this.#context.options.deadlineMs, operation, work);
  }
}

/** @throws OracleError TSO_WRONG_FORMAT */
export function decodeSnapshot(bytes: Uint8Array): Snapshot {
  try {
    if (!isBytes(bytes)) throw new TypeError(`it is ${kindOf(bytes)} instead of a Uint8Array`);
    const reader = new SnapshotReader();
    const [head = new Uint8Array(), ...chunks] = reader.push(bytes);
    reader.end();
    return { progress: progressCodec.decode(head), chunks };
  } catch (cause) {
    const reason = cause instanceof OracleError ? cause.detail : messageOf(cause);
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `cannot read the result of loadSnapshot(), which must be the exact bytes of a saved snapshot: ${reason}`,
      { cause },
    );
  }
}
