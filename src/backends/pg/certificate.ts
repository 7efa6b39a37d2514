/** Explains why a PostgreSQL server's certificate was rejected. */

/** The codes of Node's verification errors. An alert from the server begins with ERR_SSL instead. */
const UNVERIFIED =
  /^(?:CERT_|CRL_|UNABLE_TO_|(?:DEPTH_ZERO_)?SELF_SIGNED_|INVALID_(?:CA|PURPOSE)$|ERR_TLS_CERT_ALTNAME)/;

/** Returns the remedies if `error` is a failure to verify the server. */
export function findCertificateAdvice(error: unknown): string | undefined {
  if (!UNVERIFIED.test(String(Reflect.get(Object(error), "code")))) return undefined;
  return "The server could not be verified, so no password was sent. Use a host name from its certificate, and add sslrootcert=FILE to the URL if it has a private CA. To encrypt without verification, use sslmode=no-verify and no CA file";
}
