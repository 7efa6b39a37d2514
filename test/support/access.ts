/** Users for tests of access rules. Each has a token, and one kind of right. */
import { type AccessFile, type AccessUser, createToken } from "../../src/server/access/rules.ts";

const RIGHTS = {
  nobody: {},
  clock: { timestamps: true },
  shop: { take: ["shop/"] },
  auditor: { read: ["shop/"] },
  worker: { leases: ["shop/"] },
  /** Another tenant, with every right that has a prefix. */
  blog: { take: ["blog/"], read: ["blog/"], leases: ["blog/"] },
  operator: { admin: true },
} satisfies Record<string, AccessUser>;

export type UserName = keyof typeof RIGHTS;
export const USERS = Object.keys(RIGHTS) as readonly UserName[];

const created = new Map(USERS.map((user) => [user, createToken()]));

export const ACCESS: AccessFile = Object.fromEntries(
  [...created].map(([user, { hash }]) => [user, { tokens: [hash], ...RIGHTS[user] }]),
);

export function tokenOf(user: UserName): string {
  return created.get(user)?.token ?? "";
}

/** The value of the `authorization` header. */
export function bearer(user: UserName): string {
  return `Bearer ${tokenOf(user)}`;
}
