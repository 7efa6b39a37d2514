/** Identifies callers under the current rules, and counts and logs refusals. */

import { X509Certificate } from "node:crypto";
import { LogLimiter } from "../../lib/base/log-limiter.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { nameOption } from "../../lib/base/option-names.ts";
import { DENIED_USER } from "../../lib/base/protocol-wording.ts";
import type { Caller } from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { failed, type Refused } from "../shared/answer.ts";
import type { AccessRules } from "./rules.ts";
import { type RuleName, UNRESTRICTED, User } from "./user.ts";

/** The number of refusals since the server started, for one user and one reason. */
export interface AccessRefusals {
  /** The user's name, or an empty string for callers who were not identified. */
  readonly user: string;
  readonly reason: "unauthenticated" | "denied";
  readonly count: number;
}

export interface AccessParts {
  readonly access?: AccessRules | undefined;
  readonly allowTokensWithoutTls: boolean;
  readonly logger: Logger;
}

/** The part of a `UnaryCall` that the checks read. */
export interface Attempt {
  readonly caller: Caller;
}

/** Why a caller is refused whatever it calls. `user` is set if the caller was identified. */
interface Rejection {
  readonly details: string;
  readonly user?: User;
}

/** Each user's refusals are logged at most once in this interval, in ms. */
const LOG_EVERY_MS = 10_000;

const NEEDS: Readonly<Record<Exclude<RuleName, "open" | "user">, string>> = {
  timestamps: '"timestamps"',
  take: '"take"',
  create: '"take" or "admin"',
  read: '"read" or "take"',
  leases: '"leases"',
  "list-leases": '"leases" or "admin"',
  call: '"call"',
  admin: '"admin"',
};

export class AccessControl {
  readonly #parts: AccessParts;
  readonly #timers: { now(): number };
  #rules: AccessRules | undefined;
  /** A connection keeps its `Caller` for as long as its credentials stay the same. */
  #known = new WeakMap<Caller, User | Rejection>();
  /** This server's certificate and the one before it, which other nodes may still be using. */
  #ownFingerprints: readonly string[] = [];
  readonly #refusals = new Map<string, number>();
  readonly #limiter = new LogLimiter(LOG_EVERY_MS);

  constructor(parts: AccessParts, timers: { now(): number }) {
    this.#parts = parts;
    this.#timers = timers;
    this.#rules = parts.access;
  }

  get rules(): AccessRules | undefined {
    return this.#rules;
  }

  get refusals(): readonly AccessRefusals[] {
    return [...this.#refusals].map(([user, count]) => ({
      user,
      reason: user === "" ? "unauthenticated" : "denied",
      count,
    }));
  }

  setRules(rules: AccessRules): void {
    this.#rules = rules;
    this.#known = new WeakMap();
  }

  /** @param cert This server's certificate, in PEM format. */
  setOwnCertificate(cert: Uint8Array): void {
    const { fingerprint256 } = new X509Certificate(cert);
    const all = new Set([fingerprint256, ...this.#ownFingerprints]);
    this.#ownFingerprints = [...all].slice(0, 2);
    this.#known = new WeakMap();
  }

  /**
   * Returns the caller's user if it meets `rule` for at least one key. Otherwise, the refusal is
   * counted and logged. Without rules, the caller is not even read.
   */
  admit(call: Attempt, method: string, rule: Exclude<RuleName, "open">): User | Refused {
    if (this.#rules === undefined) return UNRESTRICTED;
    const found = this.#identify(this.#rules, call.caller);
    if (!(found instanceof User)) return this.#createRefusal(call, method, found);
    if (rule === "user" || found.meets[rule]) return found;
    return this.deny(call, method, found, `call ${method}, which needs the right ${NEEDS[rule]}`);
  }

  /** Counts and logs that `user` may not do `what`. It must name nothing but the caller's input. */
  deny(call: Attempt, method: string, user: User, what: string): Refused {
    return this.#createRefusal(call, method, {
      user,
      details: `${DENIED_USER}${user.name}" may not ${what}`,
    });
  }

  /** Returns the name of the caller's user, if there are rules and they identify one. */
  nameOf(caller: Caller): string | undefined {
    const found = this.#rules && this.#identify(this.#rules, caller);
    return found instanceof User ? found.name : undefined;
  }

  /** Returns the caller's user, without counting or logging a refusal. */
  findUser(caller: Caller): User | undefined {
    if (this.#rules === undefined) return UNRESTRICTED;
    const found = this.#identify(this.#rules, caller);
    return found instanceof User ? found : undefined;
  }

  #identify(rules: AccessRules, caller: Caller): User | Rejection {
    let found = this.#known.get(caller);
    if (found === undefined) {
      found = this.#lookUp(rules, caller);
      this.#known.set(caller, found);
    }
    return found;
  }

  #lookUp(rules: AccessRules, caller: Caller): User | Rejection {
    if (caller.isTrusted === true) return UNRESTRICTED;
    const { authorization, certificate, forwardedUser } = caller;
    const sender =
      authorization === undefined
        ? findByCertificate(rules, caller)
        : this.#findByToken(rules, authorization, caller.isPrivate);
    if (forwardedUser === undefined) return sender;
    const mayForward =
      authorization === undefined &&
      certificate !== undefined &&
      (this.#ownFingerprints.includes(certificate.fingerprint) ||
        (sender instanceof User && sender.rights.forward));
    if (mayForward) {
      return (
        rules.findByName(forwardedUser) ?? {
          details: "the call was forwarded for a user who is not in this node's access rules",
        }
      );
    }
    const advice =
      'tsoracle-user is accepted only without a token, from this server\'s own certificate or from that of a user with the right "forward"';
    return sender instanceof User
      ? {
          user: sender,
          details: `${DENIED_USER}${sender.name}" may not act as another user: ${advice}`,
        }
      : { details: `${sender.details}; ${advice}` };
  }

  #findByToken(rules: AccessRules, authorization: string, isPrivate: boolean): User | Rejection {
    if (!isPrivate && !this.#parts.allowTokensWithoutTls) {
      return {
        details: `tokens are accepted only over TLS or from the loopback address; behind a proxy that ends TLS, start the server with ${nameOption("--allow-tokens-without-tls")}`,
      };
    }
    const token = /^Bearer +(\S+)$/i.exec(authorization)?.[1];
    if (token === undefined) return { details: 'the authorization header must be "Bearer TOKEN"' };
    if (token.startsWith("sha256:")) {
      return { details: "the token is a hash from the access rules; send the token itself" };
    }
    return rules.findByToken(token) ?? { details: "the token is not in the server's access rules" };
  }

  #createRefusal({ caller }: Attempt, method: string, { user, details }: Rejection): Refused {
    const code = user === undefined ? Status.UNAUTHENTICATED : Status.PERMISSION_DENIED;
    const refused = failed(code, details);
    const name = user?.name ?? "";
    this.#refusals.set(name, (this.#refusals.get(name) ?? 0) + 1);
    const line = this.#limiter.admit(this.#timers.now(), name);
    if (line === undefined) return refused;
    const count = line.omitted + 1;
    const event = user === undefined ? "access-unauthenticated" : "access-denied";
    this.#parts.logger.warn(
      { event, user: user?.name, method, address: caller.address, count },
      `refused a call: ${refused.failure.details}`,
    );
    return refused;
  }
}

function findByCertificate(rules: AccessRules, { certificate }: Caller): User | Rejection {
  if (certificate === undefined) {
    return { details: "this server has access rules: send a bearer token or a client certificate" };
  }
  const [user, other] = rules.findByCertificate(certificate);
  if (user !== undefined && other === undefined) return user;
  const { names, commonName = "" } = certificate;
  const listed = JSON.stringify(names.length > 0 ? names.slice(0, 8) : [commonName]);
  return {
    details: `no token was sent, and the client certificate's names ${listed} belong to ${user === undefined ? "no user" : "more than one user"} in the access rules`,
  };
}
