/** Imitates servers that implement only `tsoracle.v1`, and so cannot open sessions. */
import type { Http2Server, ServerHttp2Stream } from "node:http2";
import { status } from "@grpc/grpc-js";
import type { Transport } from "../../../src/client/connection/transport.ts";

/** Wraps `transport` so that its servers appear not to support sessions. */
export function withoutSessions(transport: Transport): Transport {
  const send: Transport["send"] = (endpoint, method, request, done) => {
    if (method !== "openSession") return transport.send(endpoint, method, request, done);
    const answering = setImmediate(() =>
      done({ type: "status", code: status.UNIMPLEMENTED, details: "", hint: undefined }),
    );
    return () => clearImmediate(answering);
  };
  return {
    isReady: (...args) => transport.isReady(...args),
    connect: (...args) => transport.connect(...args),
    send,
    disconnect: (endpoint) => transport.disconnect(endpoint),
    close: () => transport.close(),
  };
}

/** Refuses `OpenSession` as unimplemented, and passes all other requests to `handle`. */
export function onRequest(server: Http2Server, handle: (stream: ServerHttp2Stream) => void): void {
  server.on("stream", (stream: ServerHttp2Stream, headers) => {
    if (!String(headers[":path"]).endsWith("/OpenSession")) return handle(stream);
    const answer = { ":status": 200, "content-type": "application/grpc" };
    stream.respond({ ...answer, "grpc-status": status.UNIMPLEMENTED }, { endStream: true });
  });
}
