/** A client for an etcd cluster. It sends requests to one member until that member fails. */
import { once } from "node:events";
import { messageOf } from "../../base/errors.ts";
import type { StatusResponse } from "../../gen/etcdserverpb/rpc.ts";
import { within } from "../../timers.ts";
import { EtcdError } from "./failures.ts";
import type { Version } from "./versions.ts";
import { type FollowOptions, METHODS, type Member, type Method } from "./wire.ts";

export interface Login {
  readonly name: string;
  readonly password: string | (() => string | Promise<string>);
}

/** The delay before a request is retried on the next member, in ms. */
const RETRY_MS = 20;

const AUTHENTICATE_MS = 1_000;

export class Members {
  readonly #members: readonly Member[];
  readonly #login: Login | undefined;
  #preferred = 0;
  /** The result of the last login. It has no token if etcd has authentication disabled. */
  #session: { readonly token: string | undefined } | undefined;
  /** The logins in flight. They are per member, so that one that hangs does not block the others. */
  readonly #loggingIn = new Map<Member, Promise<void>>();
  #isClosed = false;

  constructor(members: readonly Member[], login: Login | undefined) {
    this.#members = members;
    this.#login = login;
  }

  get endpoints(): readonly string[] {
    return this.#members.map(({ endpoint }) => endpoint);
  }

  /** The index of the member that receives requests. */
  get preferred(): number {
    return this.#preferred;
  }

  /** Switches to the next member, unless another call has already switched away from `member`. */
  failOver(member: number): void {
    if (this.#preferred === member) this.#preferred = (member + 1) % this.#members.length;
  }

  /** @throws EtcdError */
  call<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    options: { readonly timeoutMs: number; readonly member?: number },
  ): Promise<Answer> {
    const { timeoutMs, member = this.#preferred } = options;
    const target = this.#at(member);
    return this.#withToken(target, timeoutMs, (token) =>
      target.call(method, request, { timeoutMs, token }),
    );
  }

  /**
   * Sends a request that is safe to retry to each member in turn, until one responds.
   * @throws EtcdError from the last attempt, if the timeout expires or the request is rejected.
   */
  async callWithRetry<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    options: { readonly timeoutMs: number; readonly attemptMs?: number },
  ): Promise<Answer> {
    const { timeoutMs, attemptMs = 1_000 } = options;
    const endsAt = performance.now() + timeoutMs;
    for (;;) {
      const member = this.#preferred;
      const leftMs = Math.max(1, endsAt - performance.now());
      try {
        return await this.call(method, request, { timeoutMs: Math.min(leftMs, attemptMs), member });
      } catch (error) {
        this.failOver(member);
        const mayRetry = error instanceof EtcdError && error.isTransient && !this.#isClosed;
        if (!mayRetry || performance.now() + RETRY_MS >= endsAt) throw error;
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
  }

  /** Calls `Member.follow` on the preferred member. */
  async follow<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    options: Omit<FollowOptions<Answer>, "token">,
  ): Promise<boolean> {
    const member = this.#preferred;
    const target = this.#at(member);
    const isDone = await this.#withToken(target, AUTHENTICATE_MS, (token) =>
      target.follow(method, request, { ...options, token }),
    ).catch((error: unknown) => {
      if (error instanceof EtcdError) return false; // a stream that could not be opened has ended
      throw error;
    });
    if (!isDone) this.failOver(member);
    return isDone;
  }

  /**
   * Requests the status of every member, and prefers the etcd leader from then on, because writes
   * to it save a round trip. An error does not imply that a member is down: it may report its
   * status only to more privileged users.
   */
  async fetchStatuses(timeoutMs: number): Promise<readonly (StatusResponse | EtcdError)[]> {
    const found = await Promise.all(
      this.#members.map((_, member) =>
        this.call(METHODS.status, {}, { timeoutMs, member }).catch((error: unknown) => {
          if (error instanceof EtcdError) return error;
          throw error;
        }),
      ),
    );
    const leads = found.findIndex(
      (status) => !(status instanceof EtcdError) && status.header?.memberId === status.leader,
    );
    if (leads >= 0) this.#preferred = leads;
    return found;
  }

  /** Returns the version of each member, or `undefined` for a member that does not report it. */
  versions(timeoutMs: number): Promise<readonly (Version | undefined)[]> {
    return Promise.all(this.#members.map((member) => member.version(timeoutMs)));
  }

  close(): void {
    this.#isClosed = true;
    for (const member of this.#members) member.close();
  }

  #at(index: number): Member {
    const member = this.#members[index];
    if (member === undefined) throw new RangeError(`there is no member ${index}`);
    return member;
  }

  /** Calls `send`, and calls it again after a login if etcd rejects the token. */
  async #withToken<T>(
    member: Member,
    timeoutMs: number,
    send: (token: string | undefined) => Promise<T>,
  ): Promise<T> {
    const login = this.#login;
    if (login === undefined) return send(undefined);
    // Without a token, etcd would take the name in the client certificate as the user.
    if (this.#session === undefined) await this.#logIn(member, login, timeoutMs);
    const session = this.#session;
    try {
      return await send(session?.token);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      const isAuthNew = session?.token === undefined && error.message.includes("permission denied");
      if (!error.needsToken && !isAuthNew) throw error;
      if (this.#session === session) await this.#logIn(member, login, timeoutMs);
      return send(this.#session?.token);
    }
  }

  #logIn(member: Member, login: Login, timeoutMs: number): Promise<void> {
    const loggingIn =
      this.#loggingIn.get(member) ??
      fetchToken(member, login, timeoutMs)
        .then((token) => {
          this.#session = { token };
        })
        .finally(() => this.#loggingIn.delete(member));
    this.#loggingIn.set(member, loggingIn);
    return loggingIn;
  }
}

/** Returns `undefined` if etcd has authentication disabled. @throws EtcdError */
async function fetchToken(
  member: Member,
  { name, password: source }: Login,
  timeoutMs: number,
): Promise<string | undefined> {
  const password = await within(
    [],
    (signal) =>
      Promise.race([
        typeof source === "string" ? source : source(),
        once(signal, "abort").then(() => Promise.reject(new Error("it took too long"))),
      ]),
    timeoutMs,
  ).catch((error: unknown) => {
    throw EtcdError.lost(member.endpoint, `cannot get the password: ${messageOf(error)}`);
  });
  try {
    const options = { timeoutMs, token: undefined };
    return (await member.call(METHODS.authenticate, { name, password }, options)).token;
  } catch (error) {
    if (messageOf(error).includes("authentication is not enabled")) return undefined;
    throw error;
  }
}
