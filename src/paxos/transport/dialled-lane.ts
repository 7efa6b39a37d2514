/**
 * Sends this node's messages to one peer on one lane, through a bounded buffer and a stream that is
 * reopened whenever it ends.
 */

import { computeBackoff } from "../../lib/base/backoff.ts";
import type { Pieces } from "../../lib/base/encoding/pieces.ts";
import { OverdueAttempt } from "../../lib/net/overdue.ts";
import { microtask } from "../../lib/platform/schedulers.ts";
import {
  type DialContext,
  type DialledEnd,
  DialledStream,
  type DialOwner,
  type DialTarget,
  SLOW_ANSWER_FACTOR,
} from "./dialled-stream.ts";
import { LaneBuffer } from "./lane-buffer.ts";
import { StallDetector } from "./stall-detector.ts";
import type { Lane, PeerIdentity } from "./transport.ts";

export interface LaneContext extends DialContext {
  /** Returns a number in [0, 1), which adds jitter to the pauses between connection attempts. */
  readonly random: () => number;
}

export interface LaneOwner {
  onLaneOpen(lane: DialledLane, stream: DialledStream, identity: PeerIdentity): void;
  /**
   * Called once for each stream, including a replaced one, as soon as the reason for its end is
   * known.
   * @param current whether this was the lane's current stream. If so, the lane is no longer open.
   */
  onStreamClosing(
    lane: DialledLane,
    stream: DialledStream,
    end: DialledEnd,
    current: boolean,
  ): void;
  onStreamEnded(lane: DialledLane): void;
  onSlowLookup(lane: DialledLane, detail: string): void;
  /** See `DialOwner.onProgress`. */
  onProgress(lane: DialledLane, writtenAt: number): void;
  /** Called in a later turn of the event loop, never from within `send`. */
  onBlocked(lane: DialledLane, blocked: boolean): void;
  /** Called with true for every stall that is detected, and with false once the stall has ended. */
  onStalled(lane: DialledLane, stalled: boolean): void;
}

export class DialledLane implements DialOwner {
  readonly target: DialTarget;
  readonly #context: LaneContext;
  readonly #owner: LaneOwner;
  readonly #buffer: LaneBuffer;
  readonly #stallDetector: StallDetector;
  #isStalled = false;
  /** The current stream. */
  #stream: DialledStream | undefined;
  /** All streams that have not ended, including replaced ones. */
  readonly #streams = new Set<DialledStream>();
  /**
   * F8. An overdue attempt only measures the handshake. It cannot become the lane's stream, because
   * the peer closes it when the hello of a later attempt arrives.
   */
  readonly #overdue: OverdueAttempt;
  /** The time that an overdue attempt took, until another attempt opens or times out. */
  #lateAnswerMs = 0;
  #isOpen = false;
  /** The size of the frame that is being sent, in bytes. */
  #sending = 0;
  #isFlushScheduled = false;
  #dropped = 0;
  #isBlocked = false;
  /** The value last passed to `onBlocked`. */
  #reportedBlocked = false;
  #dialledAt = Number.NEGATIVE_INFINITY;
  #attempts = 0;
  /** The number of failed attempts since the lane was last open. */
  #failures = 0;
  #cancelDial: (() => void) | undefined;
  #closed = false;

  constructor(context: LaneContext, target: DialTarget, owner: LaneOwner) {
    this.#context = context;
    this.target = target;
    this.#owner = owner;
    const { settings } = context;
    this.#stallDetector = new StallDetector(settings.stallMs);
    this.#overdue = new OverdueAttempt(context.timers, settings.connectTimeoutMs);
    this.#buffer = new LaneBuffer({
      bytesMax: {
        control: settings.controlBytesMax,
        bulk: settings.bulkBytesMax,
        transfer: settings.transferBytesMax,
      }[target.lane],
      messagesMax: settings.laneMessagesMax,
      whenFull: target.lane === "control" ? "drop-oldest" : "drop-newest",
    });
    this.#dial();
  }

  get lane(): Lane {
    return this.target.lane;
  }

  /** Whether the lane was closed, and all its streams have ended. */
  get hasEnded(): boolean {
    return this.#closed && this.#streams.size === 0;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** The time at which the latest connection attempt began. */
  get dialledAt(): number {
    return this.#dialledAt;
  }

  get connectTimeoutMs(): number {
    const { connectTimeoutMs } = this.#context.settings;
    return Math.max(connectTimeoutMs, Math.ceil(SLOW_ANSWER_FACTOR * this.#lateAnswerMs));
  }

  /** Whether the queue is so full that no more entries should be sent (rule F2). */
  get isBlocked(): boolean {
    return this.#isBlocked;
  }

  get queuedBytes(): number {
    return this.#buffer.bytes + this.#sending;
  }

  get attempts(): number {
    return this.#attempts;
  }

  get dropped(): number {
    return this.#dropped;
  }

  /** The process at the other end, while the lane is open. */
  get identity(): PeerIdentity | undefined {
    return this.#isOpen ? this.#stream?.identity : undefined;
  }

  /**
   * Queues a message. Messages queued in the same turn of the event loop, or while a frame is being
   * sent, share a frame.
   * @param checksum used only for the type `message`
   */
  send(type: "message" | "forming", pieces: Pieces, checksum = 0): void {
    if (!this.#isOpen) return this.drop();
    this.#dropped += this.#buffer.push(type, pieces, checksum);
    this.#updateBlocked();
    if (this.#isFlushScheduled || this.#sending > 0) return;
    this.#isFlushScheduled = true;
    microtask(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  /** Counts a message that the caller dropped. */
  drop(): void {
    this.#dropped += 1;
  }

  /** Ends the stream with a `bye`, and opens another. */
  reopen(): void {
    this.#overdue.cancel();
    this.#leave();
    this.#dial();
  }

  /**
   * Reconnects after the network path to the peer was interrupted. An older connection may stay
   * silent for many seconds after the path recovers, until TCP retransmits. A connection that is
   * delivering data is kept.
   */
  renew(): void {
    if (this.#closed || this.#isDelivering()) return;
    this.#leave();
    this.#dialAfter(0);
  }

  /**
   * Restarts a connection attempt that has not advanced since `time`, or else shortens the pause
   * before the next attempt.
   */
  renewAttempt(time: number): void {
    if (this.#isOpen) return;
    if (this.#stream !== undefined && this.#stream.progressAt < time) this.renew();
    else this.dialSoon();
  }

  /**
   * F7. Redials the lane if it has stalled. Call this whenever the peer shows that it is running. A
   * connection attempt that gets no answer also counts as a stall, but it ends by its own timeout.
   */
  checkForStall(control: DialledLane): void {
    if (!control.#isOpen) return;
    const stream = this.#isOpen ? this.#stream : undefined;
    const verdict = this.#stallDetector.findVerdict(
      this.#context.timers.now(),
      stream === undefined ? 0 : stream.awaitedBytes,
      control === this ? undefined : control.#stream,
      control.#stream?.answerMs,
    );
    if (verdict === "idle") this.#endStall();
    if (verdict !== "stalled") return;
    this.#isStalled = true;
    this.#owner.onStalled(this, true);
    stream?.giveUpAsSilent("it is running, but acknowledges nothing on this connection");
  }

  /** F8. Restarts the wait for frames that may be queued behind one written at `writtenAt`. */
  waitBehind(writtenAt: number): void {
    const since = this.#stream?.awaitedSince;
    if (since === undefined || since < writtenAt) return;
    this.#stallDetector.onProgress();
    this.restartSilenceTimer();
  }

  restartSilenceTimer(): void {
    this.#stream?.restartSilenceTimer();
  }

  /** Reduces the pause before the next attempt to the minimum. */
  dialSoon(): void {
    if (this.#cancelDial !== undefined) this.#dialAfter(0);
  }

  /** Ends the stream because of a fault of the peer. Another connection attempt follows. */
  giveUp(end: Pick<DialledEnd, "fault" | "detail">): void {
    this.#stream?.giveUp(end.fault, end.detail);
  }

  close(): void {
    this.#stopDialling();
    this.#leave();
  }

  /** Closes without a `bye`, so that the peer treats this process as dead. */
  abandon(): void {
    this.#stopDialling();
    const stream = this.#stream;
    this.#forgetStream();
    stream?.abandon();
  }

  onSlowLookup(detail: string): void {
    this.#owner.onSlowLookup(this, detail);
  }

  onOverdue(stream: DialledStream): void {
    this.#lateAnswerMs = 0;
    this.#overdue.offer(stream);
  }

  onLateAnswer(stream: DialledStream, elapsedMs: number): void {
    if (!this.#overdue.release(stream)) return;
    stream.cancel();
    this.#lateAnswerMs = elapsedMs;
    this.dialSoon();
  }

  onOpen(stream: DialledStream, identity: PeerIdentity): void {
    if (stream !== this.#stream) return stream.sayBye();
    this.#overdue.cancel();
    this.#lateAnswerMs = 0;
    this.#failures = 0;
    this.#isOpen = true;
    this.#owner.onLaneOpen(this, stream, identity);
  }

  onAcknowledged(): void {
    this.#stallDetector.onProgress();
    this.#endStall();
  }

  onProgress(writtenAt: number): void {
    this.#owner.onProgress(this, writtenAt);
  }

  onClosing(stream: DialledStream, end: DialledEnd): void {
    const current = stream === this.#stream;
    if (current) {
      if (end.identity === undefined) this.#failures += 1;
      this.#forgetStream();
      this.#dialAgain();
    }
    this.#owner.onStreamClosing(this, stream, end, current);
  }

  onEnded(stream: DialledStream): void {
    this.#overdue.release(stream);
    this.#streams.delete(stream);
    this.#owner.onStreamEnded(this);
  }

  #isDelivering(): boolean {
    if (!this.#isOpen || this.#stream === undefined) return false;
    const { timers, settings } = this.#context;
    // Progress from before the control lane fell silent must not count.
    const recentMs = Math.min(settings.stallMs, settings.silenceMs / 2);
    return timers.now() - this.#stream.progressAt < recentMs;
  }

  #endStall(): void {
    if (!this.#isStalled) return;
    this.#isStalled = false;
    this.#owner.onStalled(this, false);
  }

  #stopDialling(): void {
    if (this.#isStalled) this.#context.timers.soon(() => this.#endStall());
    this.#closed = true;
    this.#overdue.cancel();
    this.#cancelDial?.();
    this.#cancelDial = undefined;
  }

  #leave(): void {
    const stream = this.#stream;
    this.#forgetStream();
    stream?.sayBye();
  }

  /**
   * Also drops the buffered messages, because they may be outdated and the protocol resends them.
   */
  #forgetStream(): void {
    this.#stream = undefined;
    this.#isOpen = false;
    this.#sending = 0;
    this.#dropped += this.#buffer.clear();
    this.#updateBlocked();
  }

  /**
   * Redials immediately after losing an open stream, and with exponential backoff after failed
   * attempts.
   */
  #dialAgain(): void {
    if (this.#closed) return;
    const { settings, random } = this.#context;
    const bounds = { baseMs: settings.reconnectMinMs, maxMs: settings.reconnectMaxMs };
    this.#dialAfter(
      this.#failures === 0 ? 0 : computeBackoff(bounds, this.#failures - 1) * (0.5 + random()),
    );
  }

  /** Never dials sooner than `reconnectMinMs` after the last attempt. */
  #dialAfter(pause: number): void {
    const { timers, settings } = this.#context;
    const sinceLast = timers.now() - this.#dialledAt;
    this.#cancelDial?.();
    this.#cancelDial = timers.after(Math.max(pause, settings.reconnectMinMs - sinceLast, 0), () =>
      this.#dial(),
    );
  }

  #dial(): void {
    this.#cancelDial?.();
    this.#cancelDial = undefined;
    this.#attempts += 1;
    this.#dialledAt = this.#context.timers.now();
    this.#stream = new DialledStream(this.#context, this.target, this);
    this.#streams.add(this.#stream);
  }

  /**
   * Sends one frame at a time. Messages that arrive in the meantime wait in the bounded buffer and
   * go into the next frame.
   */
  #flush(): void {
    const stream = this.#stream;
    if (stream === undefined || !this.#isOpen || this.#sending > 0) return;
    const before = this.#buffer.bytes;
    const frame = this.#buffer.take();
    if (frame === undefined) return;
    this.#sending = Math.max(1, before - this.#buffer.bytes);
    stream.write(frame, () => {
      if (stream !== this.#stream) return;
      this.#sending = 0;
      this.#updateBlocked();
      this.#flush();
    });
  }

  /** F2. Blocking and unblocking use different thresholds, so that the lane does not flap. */
  #updateBlocked(): void {
    const { bulkBlockedBytes, bulkFreeBytes, laneMessagesMax } = this.#context.settings;
    const { messages } = this.#buffer;
    const bytes = this.queuedBytes;
    if (this.#isBlocked) this.#isBlocked = bytes > bulkFreeBytes || messages > laneMessagesMax / 4;
    else this.#isBlocked = bytes >= bulkBlockedBytes || messages >= laneMessagesMax / 2;
    if (this.lane !== "bulk" || this.#isBlocked === this.#reportedBlocked) return;
    this.#context.timers.soon(() => {
      if (this.#isBlocked === this.#reportedBlocked) return;
      this.#reportedBlocked = this.#isBlocked;
      this.#owner.onBlocked(this, this.#isBlocked);
    });
  }
}
