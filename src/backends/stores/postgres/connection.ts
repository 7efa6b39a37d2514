/** One connection to one host. No other file of the store uses `pg` or its types. */

import { Socket } from "node:net";
import type { Client, QueryResult } from "pg";
import { invalidOption } from "../../../lib/base/errors.ts";
import { followCertificates } from "../../../lib/net/expiry.ts";
import { PG_TYPES } from "../../pg/types.ts";
import { checkPgVersion } from "../../pg/version.ts";
import { readPassword, readTlsFiles, readTlsOptions } from "./credentials.ts";
import { classify, PostgresError, unavailable } from "./failures.ts";
import { bindValues, type Value } from "./literals.ts";
import type { PostgresAccess } from "./options.ts";
import type { Host, Target } from "./target.ts";

export interface Result<Row> {
  /** The command tag, such as `COMMIT`. */
  readonly command: string;
  readonly rows: Row[];
}

const KEEPALIVE_MS = 10_000;
/** How long the database is given to close an idle connection, in ms. */
const GOODBYE_MS = 1_000;
const UNBOUND =
  "channel_binding is require, but the server or this release of pg does not offer it";

/** @throws OracleError TSO_INVALID_OPTION if `pg` is not installed. */
export async function checkPg(): Promise<void> {
  await importClient();
}

async function importClient(): Promise<typeof Client> {
  // Only within `try` does every bundler accept a package that is not installed.
  try {
    const pg = (await import("pg")).default;
    checkPgVersion(pg);
    return pg.Client;
  } catch (cause) {
    throw invalidOption(
      "the PostgreSQL store needs the package pg, which could not be loaded: run `npm install pg`",
      { cause },
    );
  }
}

export class StoreConnection {
  readonly host: Host;
  readonly #onClosed: (connection: StoreConnection) => void;
  #socket: Socket | undefined;
  #client: Client | undefined;
  /** Rejects the operation in progress. */
  #reject: ((error: unknown) => void) | undefined;
  #warning: string | undefined;
  #forgetCertificates: (() => void) | undefined;
  #isClosed = false;

  constructor(host: Host, onClosed: (connection: StoreConnection) => void) {
    this.host = host;
    this.#onClosed = onClosed;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Connects and logs in. After a failure, the caller must destroy the connection. */
  async open(target: Target, password: PostgresAccess["password"]): Promise<void> {
    const timer = setTimeout(() => this.destroy("no response"), target.connectTimeoutMs);
    try {
      await new Promise((resolve, reject) => {
        this.#reject = reject;
        this.#negotiate(target, password).then(resolve, reject);
      });
    } finally {
      this.#reject = undefined;
      clearTimeout(timer);
    }
  }

  /** Runs one statement at a time. A failure whose fate is "lost" destroys the connection. */
  query<Row>(
    text: string,
    values: readonly Value[] | undefined,
    timeoutMs: number,
  ): Promise<Result<Row>> {
    const { endpoint } = this.host;
    const client = this.#client;
    if (client === undefined || this.#isClosed) {
      return Promise.reject(unavailable(endpoint, "the connection is closed", "refused"));
    }
    return new Promise((resolve, reject) => {
      const query = { text: bindValues(text, values), types: PG_TYPES };
      // A cancel request would turn a wait for a synchronous standby into a success.
      const timer = setTimeout(() => this.destroy("no response"), timeoutMs);
      const fail = (error: unknown): void => {
        clearTimeout(timer);
        this.#reject = undefined;
        const failure = classify(endpoint, error, true);
        if (failure.fate === "lost") this.destroy();
        reject(failure);
      };
      this.#reject = fail;
      this.#warning = undefined;
      void client.query(query, (error: Error | null, result: QueryResult | QueryResult[]) => {
        if (error) return fail(error);
        if (this.#warning !== undefined) {
          const message = `PostgreSQL at ${endpoint}: ${this.#warning}`;
          return fail(
            new PostgresError(message, { code: "01000", fate: "lost", isTransient: true }),
          );
        }
        clearTimeout(timer);
        this.#reject = undefined;
        // A text with several statements has a result for each. A guard's is empty.
        resolve(
          Array.isArray(result)
            ? result.reduce((last, next) => (next.command === "DO" ? last : next))
            : result,
        );
      });
    });
  }

  /** Closes the connection without waiting, and fails the operation in progress with `problem`. */
  destroy(problem = "the connection was closed"): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#forgetCertificates?.();
    if (this.#client !== undefined && this.#reject === undefined) {
      // PostgreSQL logs an error for a session that ends without a Terminate message.
      this.#client.end().catch(() => undefined);
      this.#socket?.unref();
      setTimeout(() => this.#socket?.destroy(), GOODBYE_MS).unref();
    } else {
      this.#socket?.destroy();
    }
    this.#reject?.(unavailable(this.host.endpoint, problem, "lost"));
    this.#onClosed(this);
  }

  /** Tries with and without TLS, as far as `sslmode` permits. */
  async #negotiate(target: Target, password: PostgresAccess["password"]): Promise<void> {
    let failure: unknown;
    for (const isEncrypted of this.host.encryption) {
      try {
        return await this.#logIn(target, password, isEncrypted);
      } catch (error) {
        this.#socket?.destroy();
        const { code, message } = classify(this.host.endpoint, error, false);
        const lacksTls = message.includes("does not support SSL");
        if (!lacksTls && code !== "28000" && !message.includes("SSL required")) throw error;
        if (!lacksTls || this.host.encryption.length === 1) failure ??= error;
      }
    }
    throw failure;
  }

  async #logIn(
    target: Target,
    password: PostgresAccess["password"],
    isEncrypted: boolean,
  ): Promise<void> {
    const { user, database, settings } = target;
    const PgClient = await importClient();
    const ssl = isEncrypted && (await readTlsOptions(target, this.host));
    if (this.#isClosed) return;
    const socket = new Socket();
    this.#socket = socket;
    const mustBind = settings.channel_binding === "require";
    const binding = { isOffered: false, isProved: false };
    const client = new PgClient({
      stream: () => socket,
      host: this.host.host,
      port: this.host.port,
      user,
      database,
      password: () => {
        if (mustBind && !binding.isOffered) throw new Error(UNBOUND);
        return readPassword(password, target, this.host);
      },
      ssl,
      sslnegotiation: settings.sslnegotiation === "direct" ? "direct" : "postgres",
      enableChannelBinding: mustBind,
      application_name:
        settings.application_name ?? settings.fallback_application_name ?? "tsoracle",
      options: settings.options,
      keepAlive: true,
      keepAliveInitialDelayMillis: KEEPALIVE_MS,
    });
    // `pg` uses channel binding if the server offers it, but cannot insist on it.
    client.connection.on("authenticationSASL", ({ mechanisms }: { mechanisms: string[] }) => {
      binding.isOffered =
        "enableChannelBinding" in client && mechanisms.includes("SCRAM-SHA-256-PLUS");
    });
    client.connection.on("authenticationSASLFinal", () => {
      binding.isProved = binding.isOffered;
    });
    client.on("error", (error) => {
      if (this.#socket !== socket) return;
      this.#reject?.(error);
      this.destroy();
    });
    client.on("notice", ({ code, message }) => {
      if (code === "01000") this.#warning = message ?? "warning";
    });
    await client.connect();
    if (mustBind && !binding.isProved) throw new Error(UNBOUND);
    this.#client = client;
    if (isEncrypted && !this.#isClosed) {
      this.#forgetCertificates = followCertificates("postgres", () => readTlsFiles(target));
    }
  }
}
