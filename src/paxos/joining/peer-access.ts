/**
 * Decides what the holder of a certificate from the peer CA may do on the peer port (rule M11). The
 * CA may also issue certificates to applications, so its signature alone does not identify a node.
 */

import { LogLimiter } from "../../lib/base/log-limiter.ts";
import type { LogFields, Logger } from "../../lib/base/logger.ts";
import { nameOption } from "../../lib/base/option-names.ts";
import { describeCertificate, type PeerNames, readPeerNames } from "../transport/peer-names.ts";

/** The part of the access rules that the peer port uses. */
export interface PeerAccessRules {
  /** Whether this verified certificate belongs to a user with the `admin` right. */
  isAdmin(certificate: PeerNames): boolean;
}

/** The process that sent a request to the peer port. */
export interface Sender {
  /** Its verified certificate in DER format, or `undefined` if it has none. */
  readonly certificate: Uint8Array | undefined;
  /** Returns why its certificate is not valid for the host of an address, if it is not. */
  certificateFault(address: string): string | undefined;
}

/** The certificate that each restricted operation needs, unless it is an administrator's. */
const RESTRICTED = {
  // Learners do not count: any certificate from the CA can join as a learner at its own host.
  change: { action: "change the members", host: "the host of a voter" },
  // A node that waits to join does not know the members, and cannot take the sender's word for them.
  invite: { action: "add this node to a cluster", host: "the host of the new node" },
} as const;

export type RestrictedOperation = keyof typeof RESTRICTED;

/** The minimum interval between two log lines with the same event, in milliseconds. */
const LOG_EVERY_MS = 10_000;

export interface PeerAccessOptions {
  /** Returns the rules in force, if there are any. */
  readonly rules: () => PeerAccessRules | undefined;
  readonly logger: Logger;
  /** Reads a monotonic clock, in milliseconds. */
  readonly now: () => number;
}

export class PeerAccess {
  readonly #options: PeerAccessOptions;
  readonly #limiter = new LogLimiter(LOG_EVERY_MS);

  constructor(options: PeerAccessOptions) {
    this.#options = options;
  }

  /**
   * Returns why the sender may not perform the operation, if it may not. Without access rules, the
   * operation is allowed, and a certificate that is not a node's only causes a warning.
   * @param addresses the addresses of the nodes that may perform it
   */
  refusalOf(
    operation: RestrictedOperation,
    sender: Sender,
    addresses: readonly string[],
  ): string | undefined {
    const { certificate } = sender;
    // Without TLS, the sender could as well impersonate a node. See `warnOfUnprotectedPeers`.
    if (certificate === undefined || isValidForAny(sender, addresses)) return undefined;
    const rules = this.#options.rules();
    if (rules?.isAdmin(readPeerNames(certificate))) return undefined;
    const { action, host } = RESTRICTED[operation];
    const names = describeCertificate(certificate);
    const fields = { operation, certificate: names };
    if (rules === undefined) {
      this.#warn(
        "member-change-unchecked",
        fields,
        `the certificate for ${names} was allowed to ${action}, although it is not valid for ${host}. Any certificate from the peer CA can do this: restrict it with ${nameOption("--access")}`,
      );
      return undefined;
    }
    const refusal = `the certificate for ${names} may not ${action}: it is not valid for ${host}, and does not belong to a user with "admin": true in the access file. Pass such a certificate with ${nameOption("--peer-tls-cert")} and ${nameOption("--peer-tls-key")}, or add this one to the "certificates" of such a user on every node. A token has no effect on the peer port`;
    this.#warn("member-change-denied", fields, refusal);
    return refusal;
  }

  /**
   * Returns why the sender may not connect as a node, if it may not. The transport logs the reason.
   * @param addresses the addresses of all known nodes
   */
  refusalOfHello(sender: Sender, addresses: readonly string[]): string | undefined {
    const { certificate } = sender;
    const rules = this.#options.rules();
    if (rules === undefined || certificate === undefined) return undefined;
    if (isValidForAny(sender, addresses) || rules.isAdmin(readPeerNames(certificate))) {
      return undefined;
    }
    return `its certificate, for ${describeCertificate(certificate)}, is not valid for the host of any known member. If it is a new member and this persists, add its certificate to a user with "admin": true in this node's access file`;
  }

  #warn(
    event: "member-change-denied" | "member-change-unchecked",
    fields: LogFields,
    message: string,
  ): void {
    const { logger, now } = this.#options;
    const line = this.#limiter.admit(now(), event);
    if (line) logger.warn({ event, ...fields, suppressed: line.omitted }, message);
  }
}

function isValidForAny(sender: Sender, addresses: readonly string[]): boolean {
  return addresses.some((address) => sender.certificateFault(address) === undefined);
}
