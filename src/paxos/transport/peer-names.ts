/** Reads the names in a peer's certificate in the same way as the client port does. */
import { X509Certificate } from "node:crypto";
import { readCertificate } from "../../lib/grpc/remote.ts";

/** The names by which access rules identify a certificate. */
export interface PeerNames {
  /** The DNS and URI names among the subject alternative names. */
  readonly names: readonly string[];
  readonly commonName?: string | undefined;
}

/** The maximum length of a certificate's names in a message. */
const DESCRIPTION_LENGTH_MAX = 200;

/** @param certificate in DER format */
export function readPeerNames(certificate: Uint8Array): PeerNames {
  return readCertificate(new X509Certificate(certificate).toLegacyObject()) ?? { names: [] };
}

/** Formats the names of a certificate in DER format for a message. */
export function describeCertificate(certificate: Uint8Array): string {
  const { subjectAltName, subject } = new X509Certificate(certificate);
  const names = subjectAltName ?? subject ?? "no name";
  return names.replaceAll("\n", ", ").slice(0, DESCRIPTION_LENGTH_MAX);
}
