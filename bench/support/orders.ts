/** The random arguments of invoices and sequence calls, which are the same on every side. */

export interface Order {
  readonly id: string;
  readonly customer: string;
  readonly cents: number;
}

export const CUSTOMERS = 1_000;
/**
 * The number of independent counters. Among so many, 64 callers rarely choose the same one. It is
 * also the default limit of sequences, so the table's single counter is one of them, the key "0".
 */
export const COUNTERS = 10_000;

export function createOrder(customers = CUSTOMERS): Order {
  return { id: drawKey(1e15), customer: drawKey(customers), cents: 1_200 };
}

/** Returns one of `count` keys. */
export function drawKey(count: number): string {
  return String(Math.floor(Math.random() * count));
}
