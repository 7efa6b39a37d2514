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
    user.rights.admin || user.mayTake(key) ? undefined : `create ${quote(key)}`,
};

export const READ_KEY: Rule<{ readonly key: string }> = {
  name: "read",
  forbids: (user, { key }) => (user.mayRead(key) ? undefined : `read ${quote(key)}`),
};

export const HOLD_LEASE: Rule<{ readonly holder: Uint8Array }> = {
  name: "leases",
  forbids: (user, { holder }) =>
    user.mayHold(holder) ? undefined : `hold the lease ${quote(Buffer.from(holder).toString())}`,
};

export function forbidsTaking(
  user: User,
  blocks: readonly { readonly key: string }[],
): string | undefined {
  for (const { key } of blocks) if (!user.mayTake(key)) return `take numbers from ${quote(key)}`;
  return undefined;
}

/** Marks methods that need no credentials, because they reveal nothing about the state. */
export function openToAll(methods: readonly Method[]): readonly RuledMethod[] {
  return methods.map((method) => ({ ...method, rule: "open" }));
}

function quote(key: string): string {
  return JSON.stringify(key.length > 200 ? `${key.slice(0, 200)}...` : key);
}
