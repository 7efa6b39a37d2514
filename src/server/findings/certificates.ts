/** The rule about certificates that expire. */
import { nameOption } from "../../lib/base/option-names.ts";
import type { CertificateExpiry } from "../../lib/net/expiry.ts";
import { DAY_MS } from "../../lib/platform/format.ts";
import { type Finding, urgent, warning } from "./finding.ts";

/**
 * A certificate needs attention once it has less than `days` and less than `share` of its lifetime
 * left. The share keeps short-lived certificates quiet while they are renewed automatically.
 */
export const EXPIRY_WARNING = { days: 14, share: 0.2 };

export function findCertificateProblems(
  { use, subject, validFromMs, expiresAtMs }: CertificateExpiry,
  nowMs: number,
): readonly Finding[] {
  const { days, share } = EXPIRY_WARNING;
  const leftMs = expiresAtMs - nowMs;
  if (leftMs > 0 && leftMs >= Math.min(days * DAY_MS, share * (expiresAtMs - validFromMs))) {
    return [];
  }
  const date = new Date(expiresAtMs).toISOString().replace(".000", "");
  return [
    (leftMs > 0 ? warning : urgent)(
      "certificate-expiry",
      `the ${use} certificate ${subject} ${leftMs > 0 ? "expires" : "expired"} at ${date}`,
      `Renew it in ${CERTIFICATE_OPTIONS[use] ?? "its file"}, or remove it if it is no longer needed. New connections that depend on it fail once it has expired. A node reloads its files, but restart any program that passes their contents instead, and any client whose files change.`,
    ),
  ];
}

const CERTIFICATE_OPTIONS: Readonly<Record<string, string>> = {
  server: nameOption("--tls-cert"),
  "client-ca": nameOption("--tls-client-ca"),
  peer: nameOption("--peer-tls-cert"),
  "peer-ca": nameOption("--peer-tls-ca"),
  etcd: "--etcd-cert",
  "etcd-ca": "--etcd-ca",
  postgres: "sslcert",
  "postgres-ca": "sslrootcert",
};
