/** A client for an etcd cluster. It sends requests to one member until that member fails. */
import type { StatusResponse } from "../../gen/etcdserverpb/rpc.ts";
import { EtcdError } from "./failures.ts";
import type { Version } from "./versions.ts";
import { type FollowOptions, METHODS, type Member, type Method } from "./wire.ts";

export interface Login {
  readonly name: string;
  readonly password: string;
}

/** The delay before a request is retried on the next member, in ms. */
const RETRY_MS = 20;

const AUTHENTICATE_MS = 1_000;

export class Members {
  readonly #members: readonly Member[];
  readonly #login: Login | undefined;
  #preferred = 0;
  #token: string | undefined;
  /** Shared by all calls that need a token at the same time. */
  #authenticating: Promise<void> | undefined;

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
  async call<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    options: { readonly timeoutMs: number; readonly member?: number },
  ): Promise<Answer> {
    const { timeoutMs, member = this.#preferred } = options;
    const target = this.#at(member);
    try {
      return await target.call(method, request, { timeoutMs, token: this.#token });
    } catch (error) {
      if (!(error instanceof EtcdError && error.needsToken) || this.#login === undefined)
        throw error;
      await this.#authenticate(target, timeoutMs);
      return target.call(method, request, { timeoutMs, token: this.#token });
    }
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
        const mayRetry = error instanceof EtcdError && error.isTransient;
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
    const follow = (): Promise<boolean> =>
      target.follow(method, request, { ...options, token: this.#token });
    const isDone = await follow().catch(async (error: unknown) => {
      if (!(error instanceof EtcdError)) throw error;
      if (this.#login === undefined) return false;
      // A token can also expire while a stream is open.
      return this.#authenticate(target, AUTHENTICATE_MS).then(follow).catch(ignoreEtcd);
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
    for (const member of this.#members) member.close();
  }

  #at(index: number): Member {
    const member = this.#members[index];
    if (member === undefined) throw new RangeError(`there is no member ${index}`);
    return member;
  }

  #authenticate(member: Member, timeoutMs: number): Promise<void> {
    this.#authenticating ??= (async () => {
      const { name, password } = this.#login ?? { name: "", password: "" };
      const options = { timeoutMs, token: undefined };
      const { token } = await member.call(METHODS.authenticate, { name, password }, options);
      this.#token = token;
    })().finally(() => {
      this.#authenticating = undefined;
    });
    return this.#authenticating;
  }
}

/** Treats a stream that could not be opened as one that has ended. */
function ignoreEtcd(error: unknown): false {
  if (error instanceof EtcdError) return false;
  throw error;
}
