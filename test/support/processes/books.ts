/** A caller's own record of its invoices, against which a deployment is audited. */
import { expect } from "vitest";

export class Books {
  readonly #take: (order: string) => Promise<string>;
  /** The orders that must keep their numbers. */
  readonly #kept = new Map<string, string>();
  #next: number;

  /** @param take returns the number of an order, which is new at its first call */
  constructor(first: number, take: (order: string) => Promise<string>) {
    this.#next = first;
    this.#take = take;
  }

  get next(): number {
    return this.#next;
  }

  /** Checks that every order has kept its number, and that a new one continues without a gap. */
  async audit(): Promise<void> {
    for (const [order, number] of this.#kept) expect(await this.#take(order), order).toBe(number);
    const order = await this.issueAfterBackup();
    this.#kept.set(order, `${this.#next - 1}`);
  }

  /** Issues an invoice whose order a restore may forget, but never its number. Returns the order. */
  async issueAfterBackup(): Promise<string> {
    const order = `shop-${this.#next}`;
    expect(await this.#take(order), order).toBe(`${this.#next++}`);
    return order;
  }
}
