/** A hand-written `ReplicatedLog` on an in-memory stream, with a switch for each natural mistake. */
import { randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { setImmediate as turn } from "node:timers/promises";
import { type Epoch, epoch } from "../../src/lib/base/epoch.ts";
import { OracleError } from "../../src/lib/base/errors.ts";
import { type NodeId, slot } from "../../src/lib/base/ids.ts";
import { Watched } from "../../src/lib/base/watched.ts";
import type { Leadership, ProposalOutcome, ReplicatedLog, StateMachine } from "../../src/log.ts";

export type Mistake =
  | "ignores trimmed entries"
  | "never calls install"
  | "reads a snapshot's position late"
  | "stores chunks as text"
  | "takes a failed append for not applied"
  | "confirms from memory"
  | "does not fence"
  | "has a local barrier"
  | "matches proposals by content"
  | "stores commands as text"
  | "repeats a failed append"
  | "never calls refuses";

/** A claim has `node`, a command has `data`, and a marker has neither. */
interface Line {
  readonly id: string;
  readonly node?: number;
  readonly term?: number;
  readonly data?: string;
}

class Stream extends EventEmitter {
  readonly lines: Line[] = [];
  trimmed = 0;
  snapshot = { position: 0, term: 0, leader: 0, chunks: [] as string[] };
}

/** Three nodes, with the methods that the guide's sample calls. */
export class AdapterCluster {
  readonly logs: Adapter[];
  readonly #start: (node: number) => Adapter;
  #leader = -1;

  constructor(machineOf: (node: number) => StateMachine, mistake?: Mistake) {
    const stream = new Stream().setMaxListeners(0);
    this.#start = (node) => new Adapter(stream, node, machineOf(node), mistake);
    this.logs = [0, 1, 2].map(this.#start);
  }

  async elect(): Promise<void> {
    this.#leader = (this.#leader + 1) % 3;
    await this.logs[this.#leader]?.lead();
  }

  async pause(node: number): Promise<void> {
    this.logs[node]?.pause();
    if (node === this.#leader) await this.elect();
  }

  resume(node: number): void {
    this.logs[node]?.resume();
  }

  async restart(nodes: readonly number[]): Promise<readonly Adapter[]> {
    this.stop(...nodes);
    for (const node of nodes) this.logs[node] = this.#start(node);
    await this.elect();
    return nodes.flatMap((node) => this.logs[node] ?? []);
  }

  async compact(node: number): Promise<void> {
    await this.logs[node]?.compact();
  }

  failNextReply(node: number): void {
    this.logs[node]?.failNextReply();
  }

  stop(...nodes: readonly number[]): void {
    for (const node of nodes) this.logs[node]?.close();
  }
}

class Adapter implements ReplicatedLog {
  resume = (): void => undefined;
  readonly #stream: Stream;
  readonly #node: number;
  readonly #machine: StateMachine;
  readonly #mistake: Mistake | undefined;
  readonly #id = randomUUID();
  readonly #open = new Set<{ id: string; settle(outcome: ProposalOutcome): void }>();
  readonly #role = new Watched<Leadership>({ role: "unknown" });
  #state = { position: 0, term: 0, leader: 0 };
  #running = Promise.resolve();
  #losesReply = false;
  #isClosed = false;

  constructor(stream: Stream, node: number, machine: StateMachine, mistake?: Mistake) {
    this.#stream = stream;
    this.#node = node;
    this.#machine = machine;
    this.#mistake = mistake;
    this.#follow().catch(() => this.close());
  }

  async propose(
    ...[command, options = {}]: Parameters<ReplicatedLog["propose"]>
  ): Promise<ProposalOutcome> {
    const isRefused = () =>
      this.#mistake !== "never calls refuses" && this.#machine.refuses?.(command);
    if (!(command instanceof Uint8Array) || isRefused()) {
      throw new OracleError("TSO_INVALID_ARGUMENT", "invalid command");
    }
    if (this.#isClosed) return { type: "not-applied", reason: "closed" };
    if (options.signal?.aborted) return { type: "not-applied", reason: "aborted" };
    const { term, leader } = this.#state;
    if (!this.#leads(options.epoch ?? BigInt(term))) {
      return { type: "not-applied", reason: "not-leader", leader: leader as NodeId };
    }
    const data = Buffer.from(command).toString(this.#encodingOf("commands"));
    const id = this.#mistake === "matches proposals by content" ? data : randomUUID();
    return new Promise((settle) => {
      this.#open.add({ id, settle });
      options.signal?.addEventListener("abort", () =>
        settle({ type: "unknown", reason: "aborted" }),
      );
      this.#append({ id, term, data }).catch(() => {
        if (this.#mistake === "repeats a failed append") void this.#append({ id, term, data });
        if (this.#mistake === "takes a failed append for not applied") {
          settle({ type: "not-applied", reason: "overloaded" });
        }
        settle({ type: "unknown", reason: "deadline" });
      });
    });
  }

  async barrier({ signal }: Parameters<ReplicatedLog["barrier"]>[0] = {}): Promise<void> {
    signal?.throwIfAborted();
    const end = this.#mistake === "has a local barrier" ? 0 : await this.#append({ id: "" });
    while (!this.#isClosed && this.#state.position < end) await once(this.#stream, "applied");
    if (this.#isClosed) throw new OracleError("TSO_CLOSED", "closed");
  }

  async confirm(wanted: Epoch): Promise<boolean> {
    if (this.#mistake === "confirms from memory") return this.#leads(wanted);
    return this.barrier().then(
      () => this.#leads(wanted),
      () => false,
    );
  }

  leadership({ signal }: Parameters<ReplicatedLog["leadership"]>[0] = {}) {
    return this.#role.values(signal);
  }

  lead(): Promise<number> {
    return this.#append({ id: this.#id, node: this.#node });
  }

  pause(): void {
    this.#running = new Promise((resolve) => {
      this.resume = resolve;
    });
  }

  failNextReply(): void {
    this.#losesReply = true;
  }

  async compact(): Promise<void> {
    const snapshot = { ...this.#state, chunks: [] as string[] };
    const view = this.#machine.capture();
    for await (const chunk of view.chunks()) {
      snapshot.chunks.push(Buffer.from(chunk).toString(this.#encodingOf("chunks")));
    }
    view.release();
    if (this.#mistake === "reads a snapshot's position late") {
      snapshot.position = this.#state.position;
    }
    this.#stream.snapshot = snapshot;
    this.#stream.trimmed = snapshot.position - 1;
  }

  close(): void {
    this.#isClosed = true;
    for (const { settle } of this.#open) settle({ type: "unknown", reason: "closed" });
    this.#role.end();
    this.#stream.emit("applied");
  }

  async #append(line: Line): Promise<number> {
    await this.#running;
    const position = this.#stream.lines.push(line);
    this.#stream.emit("line");
    if (!this.#losesReply) return position;
    this.#losesReply = false;
    throw new Error("timeout");
  }

  async #follow(): Promise<void> {
    if (this.#stream.trimmed > 0) await this.#restore();
    for (;;) {
      if (this.#state.position === this.#stream.lines.length) await once(this.#stream, "line");
      await turn();
      await this.#running;
      if (this.#isClosed) return;
      if (this.#stream.trimmed > this.#state.position) {
        if (this.#mistake === "ignores trimmed entries") {
          this.#state.position = this.#stream.trimmed;
        } else await this.#restore();
      }
      for (const line of this.#stream.lines.slice(this.#state.position)) this.#apply(line);
      this.#stream.emit("applied");
    }
  }

  #apply({ id, node, term = 0, data }: Line): void {
    const position = ++this.#state.position;
    if (node !== undefined) {
      this.#enter({ position, term: position, leader: node }, id === this.#id);
    }
    if (data === undefined) return;
    let outcome: ProposalOutcome = { type: "not-applied", reason: "superseded" };
    if (term === this.#state.term || this.#mistake === "does not fence") {
      const at = { slot: slot(position), epoch: epoch(BigInt(term)), earlier: [] };
      const result = this.#machine.apply(Buffer.from(data, this.#encodingOf("commands")), at);
      if (!(result instanceof Uint8Array)) throw new TypeError("the result is not bytes");
      outcome = { type: "applied", ...at, result };
    }
    for (const open of this.#open) {
      if (open.id === id && this.#open.delete(open)) open.settle(outcome);
    }
  }

  async #restore(): Promise<void> {
    const { chunks, ...state } = this.#stream.snapshot;
    const sink = this.#machine.stage();
    for (const chunk of chunks) await sink.write(Buffer.from(chunk, this.#encodingOf("chunks")));
    const prepared = await sink.finish();
    if (this.#mistake !== "never calls install") prepared.install();
    this.#enter(state, false);
    for (const { settle } of this.#open) settle({ type: "unknown", reason: "snapshot" });
  }

  #enter(state: { position: number; term: number; leader: number }, isOwn: boolean): void {
    const leader = { node: state.leader as NodeId, epoch: epoch(BigInt(state.term)) };
    this.#state = state;
    this.#role.set(isOwn ? { role: "leader", epoch: leader.epoch } : { role: "follower", leader });
  }

  #leads(wanted: bigint): boolean {
    const current = this.#role.value;
    return !this.#isClosed && current.role === "leader" && current.epoch === wanted;
  }

  #encodingOf(kind: "chunks" | "commands"): BufferEncoding {
    return this.#mistake === `stores ${kind} as text` ? "utf8" : "base64";
  }
}
