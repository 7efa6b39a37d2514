/**
 * The application's state. An older service appends `order` entries directly to the log, as JSON.
 * An `invoice` comes from a host, in one entry with its number, and can wait in an outbox.
 */
import {
  type AppliedAt,
  blockStarts,
  type RestoreSink,
  SnapshotMap,
  type SnapshotView,
  type StateMachine,
} from "tsoracle";

export interface Order {
  readonly cents: number;
  readonly invoice?: number;
  /** Set while the invoice is in the outbox, so that a snapshot of the orders includes the outbox. */
  readonly isUnpublished?: true;
}

/** The message that consumers receive. They deduplicate by `sequence` and `number`. */
export interface Invoice {
  readonly sequence: string;
  readonly number: number;
  readonly order: string;
  readonly cents: number;
}

export const SEQUENCE = "invoices";
/** A rule of `check`, so it must be the same on every node and in every replay. */
export const OUTBOX_LIMIT = 10_000;

export const encode = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
export const decode = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString());

/** Validates an invoice before it is proposed. In the log, an invalid ID would stop every host. */
export function encodeInvoice(id: unknown, publishes?: boolean): Uint8Array {
  if (typeof id !== "string") throw new TypeError("an order's ID must be a string");
  return encode({ type: "invoice", id, publishes });
}

export class Ledger implements StateMachine {
  orders = new SnapshotMap<string, Order>();
  /** The unpublished invoices by order ID, in the order of their numbers. */
  readonly outbox = new Map<string, Invoice>();

  get isOutboxFull(): boolean {
    return this.outbox.size >= OUTBOX_LIMIT;
  }

  /** Returns the invoices from a number, in order, whether or not they have been published. */
  listInvoices(from: number): Invoice[] {
    return [...this.orders]
      .filter(([, { invoice }]) => invoice !== undefined && invoice >= from)
      .map(([id, order]) => toInvoice(id, order))
      .sort((one, other) => one.number - other.number);
  }

  /** Refuses an order's second invoice, and one for a full outbox. Neither takes a number. */
  check(command: Uint8Array): Uint8Array | undefined {
    const { id, publishes } = decodeLeniently(command);
    const order = this.orders.get(id);
    if (order?.invoice !== undefined) return encode(order);
    return publishes && this.isOutboxFull ? encode({ error: "the outbox is full" }) : undefined;
  }

  apply(command: Uint8Array, at: AppliedAt): Uint8Array {
    const { type, id, ids, cents = 0, publishes } = decodeLeniently(command);
    if (type === "outbox-sent" && Array.isArray(ids)) {
      for (const each of ids) this.#removeFromOutbox(each);
      return new Uint8Array();
    }
    const [number] = blockStarts(at.earlier[0]);
    // Other writers' fields are not validated, and a snapshot would turn `Infinity` into `null`.
    const hasValidFields = typeof id === "string" && Number.isFinite(cents);
    if ((type !== "order" && type !== "invoice") || !hasValidFields) {
      if (number !== undefined) throw new Error(`the unknown command ${type} has taken a number`);
      return new Uint8Array(); // Throwing at another writer's entry would stop every start.
    }
    const order: Order = {
      cents,
      ...this.orders.get(id),
      ...(number !== undefined && { invoice: Number(number) }),
      ...(number !== undefined && publishes && { isUnpublished: true }),
    };
    this.orders.set(id, order);
    if (order.isUnpublished) this.outbox.set(id, toInvoice(id, order));
    return encode(order);
  }

  capture(): SnapshotView {
    const view = this.orders.freeze();
    return {
      *chunks() {
        for (const entry of view) yield encode(entry);
      },
      release: () => view.release(),
    };
  }

  stage(): RestoreSink {
    const orders = new SnapshotMap<string, Order>();
    const unpublished: [string, Order][] = [];
    const install = (): void => {
      this.orders = orders;
      this.outbox.clear();
      unpublished.sort(([, one], [, other]) => Number(one.invoice) - Number(other.invoice));
      for (const [id, order] of unpublished) this.outbox.set(id, toInvoice(id, order));
    };
    const discard = (): void => undefined;
    return {
      write(chunk) {
        const [id, order] = decode(chunk);
        orders.set(id, order);
        if (order.isUnpublished) unpublished.push([id, order]);
      },
      finish: () => ({ install, discard }),
      discard,
    };
  }

  #removeFromOutbox(id: string): void {
    const invoice = this.outbox.get(id);
    if (invoice === undefined) return;
    this.outbox.delete(id);
    this.orders.set(id, { cents: invoice.cents, invoice: invoice.number });
  }
}

function toInvoice(id: string, { invoice, cents }: Order): Invoice {
  return { sequence: SEQUENCE, number: Number(invoice), order: id, cents };
}

/** Another writer's entry need not be JSON, and then has no fields. */
function decodeLeniently(bytes: Uint8Array) {
  try {
    return decode(bytes) ?? {};
  } catch {
    return {};
  }
}
