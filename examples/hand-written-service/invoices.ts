/** The ledger that docs/guides/state-machine.md explains. */
import type { AppliedAt, RestoreSink, SnapshotView, StateMachine } from "tsoracle";
import { blockStarts, SnapshotMap } from "tsoracle";

export const encode = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
export const decode = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString());

export class Ledger implements StateMachine {
  invoices = new SnapshotMap<string, { number: string; cents: number; paid?: boolean }>();

  /**
   * Returns `undefined` to accept the entry, or the reason for refusing it. A restart checks old
   * entries again, so never add, edit or remove a rule after deployment.
   */
  check(command: Uint8Array, at: AppliedAt): Uint8Array | undefined {
    const { type, orderId, cents } = decode(command);
    const existing = this.invoices.get(orderId);
    if (type === "pay") return existing ? undefined : encode({ error: "no such invoice" });
    if (type !== "invoice") throw new Error(`unknown command: ${type}`);
    if (existing !== undefined) return encode(existing); // A retry receives the original invoice.
    if (!(cents > 0)) return encode({ error: "the amount must be positive" });
    if (blockStarts(at.earlier[0]).length !== 1) return encode({ error: "no invoice number" });
    return undefined;
  }

  apply(command: Uint8Array, at: AppliedAt): Uint8Array {
    const refusal = this.check(command, at);
    if (refusal !== undefined) return refusal;
    const { type, orderId, cents } = decode(command);
    const existing = this.invoices.get(orderId);
    const invoice =
      type === "pay" && existing
        ? { ...existing, paid: true }
        : { number: String(blockStarts(at.earlier[0])[0]), cents };
    this.invoices.set(orderId, invoice);
    return encode(invoice);
  }

  capture(): SnapshotView {
    const view = this.invoices.freeze();
    return {
      *chunks() {
        for (const entry of view) yield encode(entry);
      },
      release: () => view.release(),
    };
  }

  stage(): RestoreSink {
    const invoices: Ledger["invoices"] = new SnapshotMap();
    const install = () => {
      this.invoices = invoices;
    };
    return {
      write(chunk) {
        const [orderId, invoice] = decode(chunk);
        invoices.set(orderId, invoice);
      },
      finish: () => ({ install, discard: () => undefined }),
      discard: () => undefined,
    };
  }
}
