/** A ledger like that of docs/guides/state-machine.md, in releases whose `check` differs. */
import type { AppliedAt, RestoreSink, SnapshotView, StateMachine } from "../../../../src/log.ts";
import { blockStarts } from "../../../../src/oracle/blocks.ts";

export interface Order {
  readonly id: string;
  readonly cents: number;
  /** Only one invoice may use the coupon. */
  readonly hasCoupon?: boolean;
}

export interface Invoice extends Order {
  readonly number: number;
}

export interface Release {
  readonly rule: "original" | "tightened" | "relaxed" | "missing" | "faulty snapshot";
  /** Whether to accept the entries at these slots, regardless of the rule. */
  readonly pinned?: ReadonlyMap<number, boolean>;
  readonly unverifiedThrough?: number;
}

export const ORIGINAL: Release = { rule: "original" };

const CENTS_MIN = { original: 1, tightened: 10, relaxed: 0, missing: 1, "faulty snapshot": 1 };

export const encode = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
export const decode = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString());

export class Ledger implements StateMachine {
  invoices: Map<string, Invoice>;
  readonly unverifiedThrough: number;
  readonly #release: Release;
  /** This is derived from the invoices, and the release with a faulty snapshot does not restore it. */
  #isCouponUsed: boolean;

  /** @param reused is an earlier instance, whose state this one still has. */
  constructor(release: Release, reused?: Ledger) {
    this.#release = release;
    this.unverifiedThrough = release.unverifiedThrough ?? 0;
    this.invoices = new Map(reused?.invoices);
    this.#isCouponUsed = hasCoupon(this.invoices);
    if (release.rule === "missing") Object.assign(this, { check: undefined });
  }

  check(command: Uint8Array, at: AppliedAt): Uint8Array | undefined {
    const order: Order = decode(command);
    const existing = this.invoices.get(order.id);
    const isValid =
      order.cents >= CENTS_MIN[this.#release.rule] && !(order.hasCoupon && this.#isCouponUsed);
    const isAccepted = this.#release.pinned?.get(at.slot) ?? (isValid && existing === undefined);
    return isAccepted ? undefined : encode(existing ?? { error: "invalid order" });
  }

  apply(command: Uint8Array, at: AppliedAt): Uint8Array {
    const { id, cents, hasCoupon = false }: Order = decode(command);
    const invoice = { id, cents, hasCoupon, number: Number(blockStarts(at.earlier[0])[0]) };
    this.invoices.set(id, invoice);
    this.#isCouponUsed ||= hasCoupon;
    return encode(invoice);
  }

  capture(): SnapshotView {
    const invoices = [...this.invoices.values()];
    return { chunks: () => [encode(invoices)], release: () => undefined };
  }

  stage(): RestoreSink {
    const invoices = new Map<string, Invoice>();
    const install = (): void => {
      this.invoices = invoices;
      this.#isCouponUsed = this.#release.rule !== "faulty snapshot" && hasCoupon(invoices);
    };
    return {
      write: (chunk) => {
        for (const invoice of decode(chunk)) invoices.set(invoice.id, invoice);
      },
      finish: () => ({ install, discard: () => undefined }),
      discard: () => undefined,
    };
  }
}

function hasCoupon(invoices: ReadonlyMap<string, Invoice>): boolean {
  return [...invoices.values()].some((invoice) => invoice.hasCoupon);
}
