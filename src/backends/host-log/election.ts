/** Derives this node's role from the log, and decides when it bids. Its clock affects only liveness. */
import type { NodeId } from "../../lib/base/ids.ts";
import type { Leadership } from "../../log.ts";
import type { Context } from "./context.ts";
import type { Body, LogRecord } from "./record.ts";

const HEARTBEATS_PER_TIMEOUT = 3;

export class HostLogElection {
  readonly #context: Context;
  /** The position of the leader's last record, and when this node read it. */
  #heard = { position: 0, at: 0 };
  /** The silence after which this node bids. It is infinite until the node has caught up. */
  #patienceMs = Number.POSITIVE_INFINITY;
  /** The epoch that this node has stopped leading, because it could not reach the log. */
  #resignedFrom: number | undefined;
  #isRequested = false;
  /** When this node sent the last record that it knows to have taken effect, or an earlier time. */
  #renewedAt: number;
  /** Whether this node is about to close, and therefore neither leads nor bids. */
  #isRetired = false;
  /** The latest epoch whose leader has retired. */
  #vacated: number | undefined;

  constructor(context: Context) {
    this.#context = context;
    this.#renewedAt = context.world.timers.now();
  }

  get leadership(): Leadership {
    const { replica, writer, options, failures } = this.#context;
    const { leader, epoch: position } = replica.progress;
    if (leader === undefined || position === this.#resignedFrom) return { role: "unknown" };
    const current = replica.epoch;
    if (leader.writer === writer && !this.#isRetired) return { role: "leader", epoch: current };
    // Without the log, a follower can serve no call, so it must not report that it is ready.
    if (failures.has("a round trip")) return { role: "unknown" };
    // An earlier start of this node must not be named to clients.
    if (leader.node === options.node) return { role: "unknown" };
    return { role: "follower", leader: { node: leader.node as NodeId, epoch: current } };
  }

  /**
   * Counting from the sending keeps the lease from lapsing while appends take less than half the
   * timeout.
   */
  get needsHeartbeat(): boolean {
    const { options, world } = this.#context;
    const intervalMs = options.electionTimeoutMs / HEARTBEATS_PER_TIMEOUT;
    return world.timers.now() - this.#renewedAt >= intervalMs;
  }

  /**
   * The time for which no follower's election timeout can end, or 0 if this node does not lead. It
   * counts from the sending of a record, because a follower can read it long before its writer does.
   */
  get remainingLeaseMs(): number {
    const { options, world } = this.#context;
    if (this.leadership.role !== "leader") return 0;
    return Math.max(0, this.#renewedAt + options.electionTimeoutMs - world.timers.now());
  }

  /** Whether the leader has retired, so that a follower need not wait for its election timeout. */
  get isVacant(): boolean {
    return this.#context.replica.progress.epoch === this.#vacated;
  }

  /** Begins to take part. A node need not wait if there was no leader, or if it was the leader. */
  begin(): void {
    this.#wait();
    if (this.leadership.role === "unknown" && Number.isFinite(this.#patienceMs)) {
      this.#patienceMs = 0;
    }
  }

  onProgress(): void {
    const position = this.#context.replica.progress.leader?.position ?? 0;
    if (position === this.#heard.position) return;
    this.#heard = { position, at: this.#context.world.timers.now() };
    if (Number.isFinite(this.#patienceMs)) this.#wait();
  }

  /** A leader writes a marker in its own epoch only after it has retired. */
  onRecord({ writer, seen, body }: LogRecord): void {
    const { leader, epoch } = this.#context.replica.progress;
    if (body.type === "marker" && writer === leader?.writer && seen.epoch === epoch) {
      this.#vacated = epoch;
    }
  }

  /** Reports that the last applied entry is this node's own record. */
  onReadBack(sentAt: number): void {
    const { leader, position } = this.#context.replica.progress;
    if (leader?.position === position) this.#renewedAt = sentAt;
  }

  request(): void {
    this.#isRequested = true;
  }

  resign(): void {
    if (this.leadership.role === "leader") {
      this.#resignedFrom = this.#context.replica.progress.epoch;
    }
  }

  retire(): void {
    this.#isRetired = true;
  }

  /** Returns a bid if this node should send one now. */
  takeBid(): Body | undefined {
    const { replica, options } = this.#context;
    const isForced = this.#isRequested || replica.progress.epoch === this.#resignedFrom;
    this.#isRequested = false;
    if (this.leadership.role === "leader" || this.#isRetired) return undefined;
    const takesOver = this.isVacant && Number.isFinite(this.#patienceMs);
    if (!isForced && !takesOver && this.#silenceMs < this.#patienceMs) return undefined;
    return { type: "bid", node: options.node, isForced };
  }

  get #silenceMs(): number {
    return this.#context.world.timers.now() - this.#heard.at;
  }

  #wait(): void {
    const { options, world } = this.#context;
    this.#heard = { ...this.#heard, at: world.timers.now() };
    this.#patienceMs = options.electionTimeoutMs * (1 + world.random() / 2);
  }
}
