/** A hand-written machine that takes its numbers in compound entries, and has a rule to edit. */
import type { Channel } from "../../src/envelope/channel.ts";
import type { AppliedAt, RestoreSink, SnapshotView, StateMachine } from "../../src/log.ts";
import { blockStarts, takeBlocks } from "../../src/oracle/blocks.ts";

export interface Order {
  readonly id: string;
  readonly cents: number;
}

export type Answer =
  /** `repeated` means that an earlier entry has numbered the order. */
  | { readonly type: "issued" | "repeated"; readonly number: number }
  | { readonly type: "too-small" };

export class HandWrittenLedger implements StateMachine {
  /** The invoice number of each order, in the order of issue. */
  numbers = new Map<string, number>();
  readonly #minimumCents: number;

  constructor(minimumCents = 1) {
    this.#minimumCents = minimumCents;
  }

  check(command: Uint8Array): Uint8Array | undefined {
    const { id, cents } = decode<Order>(command);
    const number = this.numbers.get(id);
    if (number !== undefined) return encode<Answer>({ type: "repeated", number });
    return cents < this.#minimumCents ? encode<Answer>({ type: "too-small" }) : undefined;
  }

  apply(command: Uint8Array, { earlier: [blocks] }: AppliedAt): Uint8Array {
    if (blocks === undefined) throw new Error("an order has no number");
    const number = Number(blockStarts(blocks)[0]);
    this.numbers.set(decode<Order>(command).id, number);
    return encode<Answer>({ type: "issued", number });
  }

  capture(): SnapshotView {
    const chunks = [...this.numbers].map((row) => encode(row));
    return { chunks: () => chunks, release: () => undefined };
  }

  stage(): RestoreSink {
    const numbers = new Map<string, number>();
    const discard = () => undefined;
    const install = () => {
      this.numbers = numbers;
    };
    return {
      write: (chunk) => void numbers.set(...decode<[string, number]>(chunk)),
      finish: () => ({ install, discard }),
      discard,
    };
  }
}

/** Returns undefined if the ledger has not answered, so that the order must be proposed again. */
export async function proposeOrder(ledger: Channel, order: Order): Promise<Answer | undefined> {
  const outcome = await ledger.proposeTogether(
    [{ channel: "oracle", command: takeBlocks({ key: "orders", count: 1 }) }],
    encode(order),
  );
  if (outcome.type === "not-applied" || outcome.type === "unknown") return undefined;
  if (outcome.type === "refused" && outcome.channel === "oracle") return undefined;
  return decode<Answer>(outcome.result);
}

function encode<T>(value: T): Uint8Array {
  return Buffer.from(JSON.stringify(value));
}

function decode<T>(bytes: Uint8Array): T {
  return JSON.parse(Buffer.from(bytes).toString());
}
