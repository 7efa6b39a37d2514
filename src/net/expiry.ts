/** The expiry dates of the certificates that this process is using. */

import { formatName, type Pem, readCertificates, type TlsSet } from "./certificates.ts";

/** The certificate that expires first among those that a process uses for one purpose. */
export interface CertificateExpiry {
  /**
   * `server`, `client-ca`, `peer`, `peer-ca`, `etcd`, `etcd-ca`, `postgres` or `postgres-ca`.
   */
  readonly use: string;
  /** The certificate's subject, in quotation marks. */
  readonly subject: string;
  /** The start of its validity, in ms since the Unix epoch. */
  readonly validFromMs: number;
  /** The end of its validity, in ms since the Unix epoch. */
  readonly expiresAtMs: number;
}

type Connection = "server" | "peer" | "etcd" | "postgres";

const inUse = new Map<object, readonly CertificateExpiry[]>();

/** Records that `owner` uses `set` in place of its previous one, until `forgetCertificates`. */
export function recordCertificates(owner: object, connection: Connection, set: TlsSet): void {
  const caUse = connection === "server" ? "client-ca" : `${connection}-ca`;
  inUse.set(owner, [...readExpiries(connection, set.cert), ...readExpiries(caUse, set.ca)]);
}

export function forgetCertificates(owner: object): void {
  inUse.delete(owner);
}

/** Returns one entry for each use, the earliest first. */
export function listExpiries(): readonly CertificateExpiry[] {
  const all = [...inUse.values()].flat().sort((a, b) => a.expiresAtMs - b.expiresAtMs);
  return all.filter((each, at) => all.findIndex(({ use }) => use === each.use) === at);
}

/** Returns the certificate in `pem` that expires first, or nothing if there is none. */
export function readExpiries(use: string, pem: Pem | undefined): readonly CertificateExpiry[] {
  return readCertificates(pem ?? "")
    .map(({ subject, validFrom, validTo }) => ({
      use,
      subject: formatName(subject),
      validFromMs: Date.parse(validFrom),
      expiresAtMs: Date.parse(validTo),
    }))
    .sort((a, b) => a.expiresAtMs - b.expiresAtMs)
    .slice(0, 1);
}
