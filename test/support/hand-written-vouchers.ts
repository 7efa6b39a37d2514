/** A hand-written machine whose commands take no number, and which has a rule to edit. */
import { decodeUtf8Strict, encodeUtf8 } from "../../src/lib/base/encoding/bytes.ts";
import type { RestoreSink, SnapshotView, StateMachine } from "../../src/log.ts";

/** A command is the number of cents to spend, as text. */
export class HandWrittenVouchers implements StateMachine {
  spentCents = 0;
  readonly #minimumCents: number;

  constructor(minimumCents = 1) {
    this.#minimumCents = minimumCents;
  }

  check(command: Uint8Array): Uint8Array | undefined {
    return decodeCents(command) < this.#minimumCents ? encodeUtf8("too small") : undefined;
  }

  apply(command: Uint8Array): Uint8Array {
    const refusal = this.check(command);
    if (refusal !== undefined) return refusal;
    this.spentCents += decodeCents(command);
    return encodeCents(this.spentCents);
  }

  capture(): SnapshotView {
    const chunks = [encodeCents(this.spentCents)];
    return { chunks: () => chunks, release: () => undefined };
  }

  stage(): RestoreSink {
    let spentCents = 0;
    const discard = () => undefined;
    const install = () => {
      this.spentCents = spentCents;
    };
    return {
      write: (chunk) => {
        spentCents = decodeCents(chunk);
      },
      finish: () => ({ install, discard }),
      discard,
    };
  }
}

export function encodeCents(cents: number): Uint8Array {
  return encodeUtf8(String(cents));
}

function decodeCents(bytes: Uint8Array): number {
  return Number(decodeUtf8Strict(bytes));
}
