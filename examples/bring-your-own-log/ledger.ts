/**
 * The application's state. An older service appends `order` entries directly to the log, as JSON.
 * An `invoice` comes from a host, in one entry with its number.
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
}

export const encode = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
export const decode = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString());

export class Ledger implements StateMachine {
  orders = new SnapshotMap<string, Order>();

  /** Refuses a second invoice for an order, so that a retry takes no number. */
  check(command: Uint8Array): Uint8Array | undefined {
    const order = this.orders.get(decode(command).id);
    return order?.invoice === undefined ? undefined : encode(order);
  }

  apply(command: Uint8Array, at: AppliedAt): Uint8Array {
    const { type, id, cents = 0 } = decode(command);
    if (type !== "order" && type !== "invoice") throw new Error(`unknown command: ${type}`);
    const [number] = blockStarts(at.earlier[0]);
    const order = {
      cents,
      ...this.orders.get(id),
      ...(number !== undefined && { invoice: Number(number) }),
    };
    this.orders.set(id, order);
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
    const install = (): void => {
      this.orders = orders;
    };
    const discard = (): void => undefined;
    return {
      write(chunk) {
        const [id, order] = decode(chunk);
        orders.set(id, order);
      },
      finish: () => ({ install, discard }),
      discard,
    };
  }
}
