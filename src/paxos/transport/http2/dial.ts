/** A stream that this node opens to a peer, on a dedicated HTTP/2 connection. */
import type { Socket } from "node:net";
import type { SecureContext } from "node:tls";
import { domainToASCII } from "node:url";
import { type HostPort, type ParsedHostPort, parseHostPort } from "../../../lib/base/host-port.ts";
import { VERSION } from "../../../lib/base/version.ts";
import type { CallEnd } from "../../../lib/grpc/core/client-call.ts";
import { ClientConnection } from "../../../lib/grpc/core/client-connection.ts";
import type { ClientStream } from "../../../lib/grpc/core/client-stream.ts";
import { requestBlock } from "../../../lib/grpc/core/request-block.ts";
import { Status, statusName } from "../../../lib/grpc/core/status.ts";
import { ErrorCode } from "../../../lib/http2/codes.ts";
import { dial } from "../../../lib/net/dial.ts";
import type { DialStep } from "../../../lib/net/overdue.ts";
import { isRefusedConnection, isTlsError } from "../../../lib/net/reasons.ts";
import { nextTick } from "../../../lib/platform/schedulers.ts";
import { FRAME_BYTES_MAX } from "../frames.ts";
import type { PeerTransportSettings } from "../options.ts";
import type { PeerStream, StreamEnd, StreamHandler } from "../wire.ts";
import { FrameRoom } from "./frame-room.ts";
import { securePeer } from "./handshake.ts";
import { PeerSocket } from "./peer-socket.ts";
import { ALLOWANCE, CONNECT_PATH } from "./stream-settings.ts";

export interface DialSecurity {
  readonly context: SecureContext;
  /** Whether to fall back to plaintext for a peer that cannot be reached with TLS. */
  readonly isOptional: boolean;
}

export interface Http2DialOptions {
  /** HOST:PORT */
  readonly address: string;
  /** `undefined` for a connection without TLS. */
  readonly security: DialSecurity | undefined;
  readonly settings: PeerTransportSettings;
  readonly handler: StreamHandler;
  /** Called with the reason if the connection falls back to plaintext despite a certificate. */
  readonly onPlain: (reason: string) => void;
}

interface ConnectionFailure {
  readonly reason: string;
  /** Whether nothing listens at the peer's address. */
  readonly refused?: boolean;
  readonly malformed?: boolean | undefined;
  /** Whether the connection broke, which does not indicate whether the peer supports TLS. */
  readonly isBroken?: boolean | undefined;
}

/** gRPC codes that indicate invalid bytes, or a server that does not speak the peer protocol. */
const MALFORMED: readonly number[] = [
  Status.RESOURCE_EXHAUSTED,
  Status.UNIMPLEMENTED,
  Status.INTERNAL,
  Status.UNKNOWN,
];

export class Http2Dial implements PeerStream {
  readonly #options: Http2DialOptions;
  readonly #address: ParsedHostPort;
  readonly #room = new FrameRoom();
  /** The frames to resend on a second attempt, or `undefined` once the peer has responded. */
  #early: (readonly Uint8Array[])[] | undefined = [];
  #stream: ClientStream | undefined;
  #socket: PeerSocket | undefined;
  /** The reason why this attempt does not use TLS despite a certificate. */
  #tlsFault: string | undefined;
  /** Cancels the connection attempt. */
  #cancel: () => void = () => undefined;
  #isTlsFailure = false;
  #isHalfClosed = false;
  #hasEnded = false;

  constructor(options: Http2DialOptions) {
    this.#options = options;
    this.#address = parseHostPort(options.address);
    this.#connect(options.security);
  }

  get isUnverified(): boolean {
    return this.#tlsFault !== undefined;
  }

  write(frame: readonly Uint8Array[], done: () => void): void {
    if (this.#hasEnded) return;
    this.#early?.push(frame);
    this.#room.wrote(this.#stream?.send(...frame) ?? false, done);
  }

  end(): void {
    this.#isHalfClosed = true;
    this.#stream?.halfClose();
  }

  destroy(): void {
    // `onEnd` must not be called from within this call.
    nextTick(() => this.#end({ detail: "given up", refused: false, malformed: false }));
    this.#release("given up");
  }

  #connect(security: DialSecurity | undefined): void {
    const address = this.#address;
    if (address.status === "invalid") {
      const reason = `its address is not HOST:PORT: ${address.problem}`;
      return nextTick(() => this.#fail({ reason }, undefined));
    }
    const onStep = (step: DialStep): void => this.#options.handler.onStep?.(step);
    onStep("lookup");
    this.#cancel = dial(
      { host: address.host, port: address.port, tls: undefined, proxy: undefined, onStep },
      (result) => {
        if (result.type === "failed") {
          const refused = result.cause !== undefined && isRefusedConnection(result.cause);
          return this.#fail({ reason: result.details, refused }, undefined);
        }
        if (security === undefined) this.#open(result.socket, address, undefined);
        else this.#secure(result.socket, address, security);
      },
    );
  }

  #secure(socket: Socket, address: HostPort, security: DialSecurity): void {
    this.#options.handler.onStep?.("tls");
    const secured = securePeer(socket, address.host, security.context, (result) => {
      if (result.status === "secured") return this.#open(secured, address, security);
      this.#isTlsFailure = result.isTlsFailure;
      this.#fail(result, security);
    });
    this.#cancel = () => secured.destroy();
  }

  #open(socket: Socket, { writtenHost }: HostPort, security: DialSecurity | undefined): void {
    const { settings, handler } = this.#options;
    handler.onStep?.("greeting");
    const connection = new ClientConnection({
      messageMax: FRAME_BYTES_MAX,
      allowance: ALLOWANCE,
      onOutput: () => this.#socket?.schedule(),
      onReady: () => undefined,
      onGoaway: (_reason, code) => {
        this.#isTlsFailure ||= code === ErrorCode.INADEQUATE_SECURITY;
      },
      onProof: () => undefined,
    });
    const head = requestBlock({
      isSecure: security !== undefined,
      authority: domainToASCII(writtenHost) || writtenHost,
      path: CONNECT_PATH,
      userAgent: `tsoracle-node/${VERSION}`,
    });
    const stream = connection.stream(head, {
      onMessage: (bytes) => {
        if (this.#early !== undefined && this.#tlsFault !== undefined) {
          this.#options.onPlain(this.#tlsFault);
        }
        this.#early = undefined;
        handler.onFrame(bytes);
      },
      onSent: () => {
        this.#room.onPassed();
        this.#socket?.schedule();
      },
      onEnd: (end) => {
        if (end.type !== "lost") return this.#end(toStreamEnd(end));
        const isBroken = this.#socket?.isBroken;
        this.#fail({ reason: end.reason, malformed: end.isUnreadable, isBroken }, security);
      },
    });
    this.#stream = stream;
    this.#cancel = () => undefined;
    // With TLS 1.3, an alert about this node's certificate arrives after the handshake.
    socket.on("error", (error) => {
      this.#isTlsFailure ||= isTlsError(error);
    });
    this.#socket = new PeerSocket(socket, connection, {
      ...settings,
      onRoom: () => this.#room.onRoom(),
      onClosed: () => undefined, // the stream has ended
    });
    for (const frame of this.#early ?? []) stream.send(...frame);
    if (this.#isHalfClosed) stream.halfClose();
  }

  /** @param security the settings of the failed connection. */
  #fail(failure: ConnectionFailure, security: DialSecurity | undefined): void {
    if (this.#hasEnded) return;
    const { reason, refused = false, malformed = false, isBroken } = failure;
    if (security?.isOptional !== true || this.#early === undefined || isBroken) {
      return this.#end({ detail: this.#withTlsFault(reason), refused, malformed });
    }
    this.#release(reason);
    this.#tlsFault = reason;
    this.#connect(undefined);
  }

  /** Includes the TLS error, which is more informative, because most nodes refuse plaintext. */
  #withTlsFault(reason: string): string {
    return this.#tlsFault === undefined ? reason : `${this.#tlsFault}; without TLS: ${reason}`;
  }

  #end(end: StreamEnd): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#release(end.detail);
    this.#options.handler.onEnd({ ...end, isTlsFailure: this.#isTlsFailure });
  }

  #release(reason: string): void {
    this.#cancel();
    this.#stream?.cancel();
    this.#socket?.destroy(reason);
    this.#stream = undefined;
    this.#socket = undefined;
  }
}

function toStreamEnd({ code, details }: Extract<CallEnd, { type: "status" }>): StreamEnd {
  if (code === Status.OK) {
    return { detail: "the other end closed the stream", refused: false, malformed: false };
  }
  return {
    detail: details === "" ? statusName(code) : details,
    refused: false,
    malformed: MALFORMED.includes(code),
  };
}
