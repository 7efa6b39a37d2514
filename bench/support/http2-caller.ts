/**
 * A minimal client on this project's HTTP/2 layer, for measuring servers for which there is no
 * client library here. Requests are encoded once, and replies are not decoded.
 */

import { checkHostPort } from "../../src/lib/base/host-port.ts";
import { ClientSocket } from "../../src/lib/grpc/client-socket.ts";
import { requestBlock } from "../../src/lib/grpc/core/request-block.ts";
import { dial } from "../../src/lib/net/dial.ts";
import { AwaitingCaller } from "./awaiting-caller.ts";
import type { Method } from "./puts.ts";

const NEVER_MS = 2 ** 31;

export interface Http2Method {
  /** Resolves with what `decode` returns for the reply. */
  call<Reply>(request: Uint8Array, decode: (message: Uint8Array) => Reply): Promise<Reply>;
  close(): Promise<void>;
}

/** Each call resolves with the number of calls completed so far. */
export function http2Caller(address: string, { path, request }: Method): AwaitingCaller {
  const method = http2Method(address, path);
  let calls = 0n;
  const count = (): bigint => ++calls;
  return new AwaitingCaller(() => method.call(request, count), method.close);
}

/** Opens one connection for calls of the method at `path`. */
export function http2Method(address: string, path: string): Http2Method {
  const head = requestBlock({
    isSecure: false,
    authority: address,
    path,
    userAgent: "tsoracle-bench",
    metadata: [],
  });
  const connected = connect(address);
  return {
    call: async (request, decode) => {
      const socket = await connected;
      return new Promise((resolve, reject) => {
        socket.call(head, request, (end, message) => {
          if (message === undefined) reject(new Error(JSON.stringify(end)));
          else resolve(decode(message));
        });
      });
    },
    close: async () => (await connected).destroy(),
  };
}

function connect(address: string): Promise<ClientSocket> {
  const { host, port } = checkHostPort("the address", address);
  return new Promise((resolve, reject) => {
    dial({ host, port, tls: undefined, proxy: undefined }, (result) => {
      if (result.type === "failed") return reject(new Error(`${address}: ${result.details}`));
      const socket = new ClientSocket(result.socket, {
        messageMax: 1024 * 1024,
        keepaliveMs: NEVER_MS,
        keepaliveTimeoutMs: NEVER_MS,
        idleMs: NEVER_MS,
        onReady: () => resolve(socket),
        onGone: (reason) => reject(new Error(`${address}: ${reason}`)),
        onClosed: () => undefined,
      });
    });
  });
}
