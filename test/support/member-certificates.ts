/** Certificates from one CA for nodes, an operator and an application. */
import { readFileSync } from "node:fs";
import type { PeerTls } from "../../src/paxos/transport/peer-certificate.ts";
import { locatePem } from "./tls-fixtures.ts";

/** `node` is valid for 127.0.0.1, `newcomer` for localhost, and the others for NAME.example. */
export type Holder = "node" | "newcomer" | "operator" | "shop";

export function pathsOf(holder: Holder): Readonly<Record<keyof PeerTls, string>> {
  const path = (file: string): string => locatePem(`members/${file}`);
  return { cert: path(`${holder}.pem`), key: path(`${holder}.key`), ca: path("authority.pem") };
}

export function tlsOf(holder: Holder): PeerTls {
  const { cert, key, ca } = pathsOf(holder);
  return { cert: readFileSync(cert), key: readFileSync(key), ca: readFileSync(ca) };
}

export function peerFlagsOf(holder: Holder): readonly string[] {
  const { cert, key, ca } = pathsOf(holder);
  return ["--peer-tls-cert", cert, "--peer-tls-key", key, "--peer-tls-ca", ca];
}
