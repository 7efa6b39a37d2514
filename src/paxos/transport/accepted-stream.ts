/**
 * One stream that a peer opened to this node: checks the peer's frames, and assembles and delivers
 * the messages in them.
 */
import type { PeerTimers } from "../../timers.ts";
import { MESSAGE_BYTES_MAX } from "../core/model/options.ts";
import { LINGER_MS } from "./dialled-stream.ts";
import {
  decodeRequest,
  encodeResponse,
  type HelloFrame,
  type MessagesFrame,
  PEER_PROTOCOL_VERSION,
  type ResponseFrame,
} from "./frames.ts";
import type { Ending } from "./lost-connections.ts";
import { checksumOf } from "./message-encoder.ts";
import type { PeerTransportSettings } from "./options.ts";
import type { Reception, Refusal } from "./reception.ts";
import type { PeerIdentity } from "./transport.ts";
import type { PeerStream, StreamEnd, StreamHandler } from "./wire.ts";

export interface AcceptContext {
  readonly timers: PeerTimers;
  readonly settings: PeerTransportSettings;
  readonly reception: Reception;
}

export interface AcceptOwner {
  /**
   * Why the other end of `stream` is not the node that it claims to be, according to its
   * certificate.
   */
  impostorFault(claim: PeerIdentity, stream: PeerStream): string | undefined;
  /** Called before the welcome is sent. */
  onAccepted(stream: AcceptedStream, hello: HelloFrame): void;
  /** @param bytes of one complete message. */
  deliver(hello: HelloFrame, type: "message" | "forming", bytes: Uint8Array): void;
  /** @returns the answer, or why there is none */
  onQuestion(question: Uint8Array, stream: PeerStream): Promise<Uint8Array | Refusal>;
  /** A message was dropped, because its checksum does not match. */
  onDamaged(hello: HelloFrame): void;
  /** @param hello absent if the peer was refused before it identified itself. */
  onRefused(hello: HelloFrame | undefined, refusal: Refusal): void;
  /** Called once for a stream whose hello was accepted, as soon as it is known how it ends. */
  onClosing(stream: AcceptedStream, hello: HelloFrame, ending: Ending): void;
  /** The last call, made exactly once. */
  onEnded(stream: AcceptedStream): void;
}

/** Time between two acknowledgements (`heard` frames), ms. */
const HEARD_EVERY_MS = 100;
/** Pieces of one message at most: about four times as many as the largest message needs. */
const PIECES_MAX = 4_096;

const ignore = (): void => undefined;

export class AcceptedStream implements StreamHandler {
  readonly #context: AcceptContext;
  readonly #owner: AcceptOwner;
  readonly #stream: PeerStream;
  #hello: HelloFrame | undefined;
  /** Whether it has asked a question, instead of a hello. */
  #isAsked = false;
  /** `Reception.changes` when the peer was last checked. */
  #admittedAt = -1;
  /** The pieces so far of a message that is not complete. */
  #pieces: Uint8Array[] = [];
  #pieceBytes = 0;
  /** Number of frames that were received. */
  #frames = 0;
  /** How many of them were acknowledged. */
  #acknowledged = 0;
  /** An acknowledgement is being written, or was written less than `HEARD_EVERY_MS` ago. */
  #isAcknowledgementPaused = false;
  /** Set as soon as it is known how this stream ends. */
  #ending: Ending | undefined;
  #cancelTimer: () => void;

  constructor(context: AcceptContext, stream: PeerStream, owner: AcceptOwner) {
    this.#context = context;
    this.#stream = stream;
    this.#owner = owner;
    const { connectTimeoutMs } = context.settings;
    this.#cancelTimer = context.timers.after(connectTimeoutMs, () =>
      this.refuse(malformed(`no hello within ${connectTimeoutMs} ms`)),
    );
  }

  /** The peer's hello, once it was accepted. */
  get hello(): HelloFrame | undefined {
    return this.#hello;
  }

  /** Whether its hello was accepted, and neither end has ended it as far as this node knows. */
  get isOpen(): boolean {
    return this.#hello !== undefined && this.#ending === undefined;
  }

  /**
   * Refuses a peer whose certificate is not that of the node which it claims to be. Also called
   * when the list of peers has changed.
   * @returns whether it was refused
   */
  refuseImpostor(hello = this.#hello): boolean {
    if (hello === undefined) return false;
    const fault = this.#owner.impostorFault(hello.claim, this.#stream);
    if (fault === undefined) return false;
    this.refuse(this.#context.reception.refusalOfImpostor(hello.claim, fault), hello);
    return true;
  }

  onFrame(bytes: Uint8Array): void {
    if (this.#ending !== undefined) return;
    const frame = decodeRequest(bytes);
    if (frame === undefined)
      return this.refuse(malformed(`${bytes.length} bytes are not a frame of this protocol`));
    const hello = this.#hello;
    if (hello === undefined) {
      if (frame.type === "hello") return this.#onHello(frame);
      if (frame.type === "question") return void this.#answer(frame.bytes);
      return this.refuse(malformed(`the first frame was ${frame.type}, not hello`));
    }
    if (frame.type === "hello") return this.refuse(malformed("it sent hello twice"));
    if (frame.type === "question") return this.refuse(malformed("it sent a question after hello"));
    if (frame.type === "bye") return this.#finish("bye");
    const { reception } = this.#context;
    if (reception.changes !== this.#admittedAt) {
      // perhaps another process was seen on that disk (I2)
      const refusal = reception.refusalOf(hello.claim);
      if (refusal !== undefined) return this.refuse(refusal);
      this.#admittedAt = reception.changes;
    }
    this.#frames += 1;
    if (frame.type === "forming") this.#owner.deliver(hello, "forming", frame.bytes);
    else this.#onMessages(hello, frame);
    if (hello.lane === "control" && !this.#isAcknowledgementPaused) this.#acknowledge();
  }

  onEnd(_: StreamEnd): void {
    this.#cancelTimer();
    this.#cancelTimer = ignore;
    this.#pieces = [];
    this.#close(this.#frames === 0 ? "unused" : "broken");
    this.#owner.onEnded(this);
  }

  /** Tells the peer the reason, and ends the stream. */
  refuse(refusal: Refusal, hello = this.#hello): void {
    if (this.#ending !== undefined) return;
    this.#finish("given-up", { type: "refusal", ...refusal });
    this.#owner.onRefused(hello, refusal);
  }

  /** Ends the stream, and tells the peer that it was on purpose. */
  sayBye(): void {
    this.#finish("bye", { type: "bye" });
  }

  /**
   * Ends the stream because the peer has opened another one, or a later process has taken its
   * place. The `bye` tells the peer that this process has not died.
   */
  replace(): void {
    this.#finish("given-up", { type: "bye" });
  }

  #onHello(hello: HelloFrame): void {
    const { reception } = this.#context;
    if (this.#isVerified(hello.claim)) reception.noteLineage(hello.claim);
    // before the other checks: ids and addresses of two clusters need not match
    const relative = reception.refusalOfRelative(hello.claim);
    if (relative !== undefined) return this.refuse(relative, hello);
    // before `refusalOfHello`, which remembers the process as the newest on its disk
    if (this.refuseImpostor(hello)) return;
    const refusal = reception.refusalOfHello(hello);
    if (refusal !== undefined) return this.refuse(refusal, hello);
    this.#cancelTimer();
    this.#cancelTimer = ignore;
    this.#hello = hello;
    this.#owner.onAccepted(this, hello);
    this.#send({ type: "welcome", version: PEER_PROTOCOL_VERSION, claim: reception.self });
  }

  /** Whether the other end has the certificate of a node at its address, or needs none. */
  #isVerified({ address }: PeerIdentity): boolean {
    const { certificateFault, isUnverified } = this.#stream;
    if (certificateFault === undefined) return isUnverified !== true;
    return address !== undefined && certificateFault(address) === undefined;
  }

  async #answer(question: Uint8Array): Promise<void> {
    if (this.#isAsked) return this.refuse(malformed("it sent two questions on one stream"));
    this.#isAsked = true;
    this.#cancelTimer();
    this.#cancelTimer = ignore;
    const answer = await this.#owner.onQuestion(question, this.#stream);
    if (answer instanceof Uint8Array) this.#finish("unused", { type: "answer", bytes: answer });
    else this.refuse(answer);
  }

  #onMessages(hello: HelloFrame, { parts, unfinished, checksums }: MessagesFrame): void {
    for (const [index, part] of parts.entries()) {
      this.#pieces.push(part);
      this.#pieceBytes += part.length;
      if (this.#pieces.length > PIECES_MAX)
        return this.refuse(malformed(`a message in more than ${PIECES_MAX} pieces`));
      if (this.#pieceBytes > MESSAGE_BYTES_MAX)
        return this.refuse(malformed(`a message of more than ${MESSAGE_BYTES_MAX} bytes`));
      if (unfinished && index === parts.length - 1) return;
      const message =
        this.#pieces.length === 1 ? part : Buffer.concat(this.#pieces, this.#pieceBytes);
      const isDamaged = checksums !== undefined && checksumOf([message]) !== checksums[index];
      this.#pieces = [];
      this.#pieceBytes = 0;
      if (isDamaged) this.#owner.onDamaged(hello);
      else this.#owner.deliver(hello, "message", message);
      // The receiver of the message may have closed the transport, and so this stream.
      if (this.#ending !== undefined) return;
    }
  }

  /**
   * Acknowledges frames at once, and then at most every `HEARD_EVERY_MS`: an answer to every frame
   * would cost as much as the frames.
   */
  #acknowledge(): void {
    if (this.#ending !== undefined || this.#acknowledged === this.#frames) return;
    this.#isAcknowledgementPaused = true;
    this.#acknowledged = this.#frames;
    this.#stream.write([encodeResponse({ type: "heard", frames: this.#frames })], () => {
      // The time begins once the frame is sent: for a peer that does not read, only one is
      // buffered.
      if (this.#ending !== undefined) return;
      this.#cancelTimer = this.#context.timers.after(HEARD_EVERY_MS, () => {
        this.#isAcknowledgementPaused = false;
        this.#acknowledge();
      });
    });
  }

  /** Only the first call counts. @returns whether this was the first. */
  #close(ending: Ending): boolean {
    if (this.#ending !== undefined) return false;
    this.#ending = ending;
    if (this.#hello !== undefined) this.#owner.onClosing(this, this.#hello, ending);
    return true;
  }

  #send(frame: ResponseFrame): void {
    this.#stream.write([encodeResponse(frame)], ignore);
  }

  #finish(ending: Ending, lastFrame?: ResponseFrame): void {
    if (!this.#close(ending)) return;
    if (lastFrame !== undefined) this.#send(lastFrame);
    this.#stream.end();
    this.#cancelTimer();
    this.#cancelTimer = this.#context.timers.after(LINGER_MS, () => this.#stream.destroy());
  }
}

function malformed(detail: string): Refusal {
  return { fault: "malformed", detail };
}
