/** A small ledger, and the mistakes with which its copies decide a compound entry differently. */
import { createPrng } from "../../src/lib/base/prng.ts";
import type { AppliedAt, RestoreSink, SnapshotView, StateMachine } from "../../src/log.ts";
import { blockStarts } from "../../src/oracle/blocks.ts";

interface Edits {
  /** Whether `check` refuses a new order. */
  refuses?(): boolean;
  restoreKey?(order: string): string;
}

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

/** Gives each order one number. A command is the ID of an order. */
export class OrderLedger implements StateMachine {
  numbers = new Map<string, number>();
  readonly #edits: Edits;

  constructor(edits: Edits = {}) {
    this.#edits = edits;
  }

  check(command: Uint8Array): Uint8Array | undefined {
    if (this.numbers.has(text(command))) return Buffer.from("repeated");
    return this.#edits.refuses?.() ? Buffer.from("refused") : undefined;
  }

  apply(command: Uint8Array, at: AppliedAt): Uint8Array {
    this.numbers.set(text(command), Number(blockStarts(at.earlier[0])[0]));
    return command;
  }

  capture(): SnapshotView {
    const chunk = Buffer.from(JSON.stringify([...this.numbers]));
    return { chunks: () => [chunk], release: () => undefined };
  }

  stage(): RestoreSink {
    const { restoreKey = (order: string) => order } = this.#edits;
    const numbers = new Map<string, number>();
    const discard = (): void => undefined;
    const install = (): void => {
      this.numbers = numbers;
    };
    const write = (chunk: Uint8Array): void => {
      for (const [order, number] of JSON.parse(text(chunk))) numbers.set(restoreKey(order), number);
    };
    return { write, finish: () => ({ install, discard }), discard };
  }
}

/** Each function prepares one test, and returns the function that creates its ledgers. */
export const FAULTY_LEDGERS: Record<string, () => () => OrderLedger> = {
  "draws a random number in check": () => {
    const prng = createPrng(1);
    return () => new OrderLedger({ refuses: () => prng.chance(0.5) });
  },
  "is shared by all nodes": () => {
    const shared = new OrderLedger();
    return () => shared;
  },
  "is reused after a restart": () => {
    const ledgers = [new OrderLedger(), new OrderLedger(), new OrderLedger()] as const;
    let starts = 0;
    return () => ledgers[starts++ % ledgers.length] ?? ledgers[0];
  },
  "has another rule on one node": () => createEdited((start) => start % 3 === 2),
  "has another rule after a restart": () => createEdited((start) => start > 3),
  "changes a key in its snapshot": () => () =>
    new OrderLedger({ restoreKey: (order) => order.toLowerCase() }),
};

function createEdited(isEdited: (start: number) => boolean): () => OrderLedger {
  let starts = 0;
  return () => {
    starts += 1;
    const refuses = isEdited(starts);
    return new OrderLedger({ refuses: () => refuses });
  };
}
