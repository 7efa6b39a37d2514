/** Notices a leader that has this node's ID, which this node cannot name to its clients. */
import type { Context } from "./context.ts";

export class DuplicateNodeWatch {
  readonly #context: Context;
  #hasCaughtUp = false;
  /** Another start with this node's ID, and when this node first read a record that it led with. */
  #other: { readonly writer: string; readonly since: number; isReported: boolean } | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  get problem(): string | undefined {
    const { replica } = this.#context;
    const other = this.#other;
    const isCurrent = other?.isReported && other.writer === replica.progress.leader?.writer;
    return isCurrent ? this.#describe() : undefined;
  }

  /** The records before this call were replayed, so they may be those of an earlier start. */
  begin(): void {
    this.#hasCaughtUp = true;
  }

  /**
   * An earlier start can leave a record in flight, or overlap briefly with this one. A leader is
   * therefore reported only once it has kept writing for an election timeout.
   */
  onRecord(): void {
    const { replica, options, world, writer } = this.#context;
    const { leader, position } = replica.progress;
    if (!this.#hasCaughtUp || leader?.position !== position) return;
    if (leader.node !== options.node || leader.writer === writer) return;
    const now = world.timers.now();
    if (this.#other?.writer !== leader.writer) {
      this.#other = { writer: leader.writer, since: now, isReported: false };
    }
    if (this.#other.isReported || now - this.#other.since < options.electionTimeoutMs) return;
    this.#other.isReported = true;
    options.logger.warn({ event: "host-log-duplicate-node" }, this.#describe());
  }

  #describe(): string {
    return `another running process also has node ID ${this.#context.options.node} and is the leader, so this node cannot follow it. Give each process a different value for the option node`;
  }
}
