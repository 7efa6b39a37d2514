/** Reads what a connection proves about its client. */
import type { Socket } from "node:net";
import { type PeerCertificate, TLSSocket } from "node:tls";
import { isLoopbackHost } from "../net/loopback.ts";
import type { ClientCertificate, Remote } from "./core/service.ts";

/** A TLS socket must have completed its handshake. */
export function readRemote(socket: Socket): Remote {
  const address = socket.remoteAddress;
  if (!(socket instanceof TLSSocket)) return { address, isPrivate: isLoopbackHost(address ?? "") };
  const certificate = socket.authorized ? readCertificate(socket.getPeerCertificate()) : undefined;
  return { address, isPrivate: true, certificate };
}

/** Node quotes a name as JSON if it contains a comma or another ambiguous character. */
const ALTERNATIVE_NAME = /(?:^|, )([^:,]+):("(?:[^"\\]|\\.)*"|[^,]*)/gy;

/** Node reports a missing certificate as an empty object, or as `null` after the socket closed. */
export function readCertificate(
  certificate: Partial<PeerCertificate> | null | undefined,
): ClientCertificate | undefined {
  if (certificate?.fingerprint256 === undefined) return undefined;
  const names: string[] = [];
  for (const [, type, text = ""] of (certificate.subjectaltname ?? "").matchAll(ALTERNATIVE_NAME)) {
    const name: string = text.startsWith('"') ? JSON.parse(text) : text;
    // Only a URI has a colon, so a name of one type cannot pass for a name of the other.
    if (type === (name.includes(":") ? "URI" : "DNS")) names.push(name);
  }
  const commonName: unknown = certificate.subject?.CN; // an array if there are several
  return {
    names,
    commonName: typeof commonName === "string" ? commonName : undefined,
    fingerprint: certificate.fingerprint256,
  };
}
