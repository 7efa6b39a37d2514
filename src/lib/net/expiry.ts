/** The expiry dates of the certificates that this process is using. */

import type { X509Certificate } from "node:crypto";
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

/** How often `followCertificates` reads its set, in ms. */
const FOLLOW_MS = 10_000;

const inUse = new Map<object, readonly CertificateExpiry[]>();

/** Records that `owner` uses `set` in place of its previous one, until `forgetCertificates`. */
export function recordCertificates(owner: object, connection: Connection, set: TlsSet): void {
  const caUse = connection === "server" ? "client-ca" : `${connection}-ca`;
  const found = [readExpiry(connection, set.cert), readExpiry(caUse, set.ca)];
  inUse.set(
    owner,
    found.filter((each) => each !== undefined),
  );
}

export function forgetCertificates(owner: object): void {
  inUse.delete(owner);
}

/**
 * Records a set that is read anew for each connection, so that a renewal is noticed while the old
 * connection is still open. Returns a function that forgets it.
 */
export function followCertificates(
  connection: Connection,
  read: () => Promise<TlsSet>,
): () => void {
  const update = (): void =>
    void read().then(
      (set) => inUse.has(timer) && recordCertificates(timer, connection, set),
      () => undefined, // the next connection reports the error
    );
  const timer = setInterval(update, FOLLOW_MS).unref();
  inUse.set(timer, []);
  update();
  return () => {
    clearInterval(timer);
    forgetCertificates(timer);
  };
}

/** Returns one entry for each use, the earliest first. */
export function listExpiries(): readonly CertificateExpiry[] {
  const all = [...inUse.values()].flat().sort((a, b) => a.expiresAtMs - b.expiresAtMs);
  return all.filter((each, at) => all.findIndex(({ use }) => use === each.use) === at);
}

export function findFirstToExpire(pem: Pem): X509Certificate | undefined {
  return readCertificates(pem).toSorted((a, b) => Date.parse(a.validTo) - Date.parse(b.validTo))[0];
}

function readExpiry(use: string, pem: Pem = ""): CertificateExpiry | undefined {
  const first = findFirstToExpire(pem);
  return (
    first && {
      use,
      subject: formatName(first.subject),
      validFromMs: Date.parse(first.validFrom),
      expiresAtMs: Date.parse(first.validTo),
    }
  );
}
