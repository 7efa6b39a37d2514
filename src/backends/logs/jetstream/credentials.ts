/** Keeps a connection alive while its credentials are rotated, and reports when they are refused. */
import type { NodeConnectionOptions, Status } from "@nats-io/transport-node";

/** The settings that the client calls at every reconnection, if they are or contain functions. */
const SOURCES = ["authenticator", "user", "pass", "token"] as const;
const REFUSALS = ["AuthorizationError", "UserAuthenticationExpiredError"];

/**
 * Returns settings whose sources of credentials throw only until their first success. The client
 * closes permanently if one throws, such as for a missing file, but retries outdated credentials.
 */
export function guardCredentials(settings: NodeConnectionOptions): NodeConnectionOptions {
  const guarded = { ...settings };
  for (const name of SOURCES) Reflect.set(guarded, name, keepLastResult(guarded[name]));
  return guarded;
}

/** Sending no credentials instead could connect to another account, through `no_auth_user`. */
function keepLastResult(source: unknown): unknown {
  if (Array.isArray(source)) return source.map(keepLastResult);
  if (typeof source !== "function") return source;
  let last: { readonly result: unknown } | undefined;
  return (nonce?: string) => {
    try {
      last = { result: source(nonce) };
    } catch (error) {
      if (last === undefined) throw error;
    }
    return last.result;
  };
}

/** Tracks refusals, which the client reports only as a status while its requests time out. */
export class Authentication {
  /** A server's refusal since the client was last connected. */
  #refusal: Error | undefined;

  onStatus(status: Status): void {
    if (status.type === "reconnect") this.#refusal = undefined;
    if (status.type === "error" && REFUSALS.includes(status.error.name)) {
      this.#refusal = status.error;
    }
  }

  /** @throws Error while the credentials are refused */
  check(): void {
    if (this.#refusal === undefined) return;
    throw new Error(
      `NATS has refused the credentials (${this.#refusal.message}). Check that the option connection supplies the current ones`,
      { cause: this.#refusal },
    );
  }

  /** Runs an operation, and reports a refusal instead of the timeout that it would cause. */
  async run<T>(operation: () => Promise<T>): Promise<T> {
    this.check();
    try {
      return await operation();
    } catch (error) {
      this.check();
      throw error;
    }
  }
}
