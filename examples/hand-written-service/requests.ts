/** The ledger trusts its commands, so each request is validated before it is proposed. */
import { decode } from "./invoices.ts";

export type Command =
  { type: "invoice"; orderId: string; cents: number } | { type: "pay"; orderId: string };

/** Returns only the fields that it has validated, and throws if the request is invalid. */
export function parseRequest(body: Uint8Array): Command {
  const { type, orderId, cents } = decode(body);
  if (typeof orderId !== "string" || orderId === "") throw new Error("orderId must be a string");
  if (type === "pay") return { type, orderId };
  if (type !== "invoice") throw new Error("type must be invoice or pay");
  if (!Number.isSafeInteger(cents)) throw new Error("cents must be an integer");
  return { type, orderId, cents };
}
