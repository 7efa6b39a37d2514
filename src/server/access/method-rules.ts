/** The rule that every method on the client port must have. */
import type { Method, UnaryMethod } from "../../lib/grpc/core/service.ts";
import type { RuleName, User } from "./user.ts";

export type RuledMethod = Method & { readonly rule: RuleName };
export type RuledUnaryMethod = UnaryMethod & { readonly rule: RuleName };

export interface Rule<Request> {
  /** Checked before the request is decoded. */
  readonly name: Exclude<RuleName, "open">;
  /** Returns what `user` may not do in this request, such as `read "orders/1"`. */
  readonly forbids?: (user: User, request: Request) => string | undefined;
}

export const ANY_USER: Rule<unknown> = { name: "user" };
export const ADMIN: Rule<unknown> = { name: "admin" };

/** The application checks each machine and name. */
export const ANY_CALL: Rule<unknown> = { name: "call" };

export const TAKE_ALL: Rule<{ readonly entries: readonly { readonly key: string }[] }> = {
  name: "take",
  forbids: (user, { entries }) => forbidsTaking(user, entries),
};

export const CREATE_KEY: Rule<{ readonly key: string }> = {
  name: "create",
  forbids: (user, { key }) =>
    user.rights.admin || user.mayTake(key) ? undefined : `create ${explain(key, user.rights.take)}`,
};

export const READ_KEY: Rule<{ readonly key: string }> = {
  name: "read",
  forbids: (user, { key }) =>
    user.mayRead(key) ? undefined : `read ${explain(key, user.readable)}`,
};

export const HOLD_LEASE: Rule<{ readonly holder: Uint8Array }> = {
  name: "leases",
  forbids: (user, { holder }) =>
    user.mayHold(holder)
      ? undefined
      : `hold the lease ${explain(Buffer.from(holder).toString(), user.rights.leases)}`,
};

export function forbidsTaking(
  user: User,
  blocks: readonly { readonly key: string }[],
): string | undefined {
  for (const { key } of blocks) {
    if (!user.mayTake(key)) return `take numbers from ${explain(key, user.rights.take)}`;
  }
  return undefined;
}

/** Marks methods that need no credentials, because they reveal nothing about the state. */
export function openToAll(methods: readonly Method[]): readonly RuledMethod[] {
  return methods.map((method) => ({ ...method, rule: "open" }));
}

function explain(key: string, prefixes: readonly string[]): string {
  const near = prefixes.find((prefix) => key.startsWith(prefix));
  if (near === undefined) return quote(key);
  return `${quote(key)}, because the prefix ${quote(near)} matches only itself and what follows ${quote(`${near}/`)}. To allow more, end a prefix with its separator, as in ${quote(`${near}-`)}`;
}

function quote(key: string): string {
  return JSON.stringify(key.length > 200 ? `${key.slice(0, 200)}...` : key);
}
