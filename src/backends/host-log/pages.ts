/** Reads pages of entries from the backend, and validates them. */

import { isBytes } from "../../lib/base/encoding/bytes.ts";
import { copyBytes } from "../../lib/base/encoding/copies.ts";
import { invalidOption, messageOf } from "../../lib/base/errors.ts";
import type { Context } from "./context.ts";
import type { Operation } from "./failures.ts";
import { checkPosition } from "./faults.ts";
import type { Entry } from "./replica.ts";

/** A failure of the backend, as opposed to one that stops the node. */
export class ReadFailure extends Error {
  readonly operation: Operation;

  constructor(operation: Operation, options: { readonly cause: unknown }) {
    super(`${operation} failed: ${messageOf(options.cause)}`, options);
    this.operation = operation;
  }
}

/** Yields the pages of one read. It never waits for the backend after `signal` is aborted. */
export async function* readPages(
  context: Context,
  from: number,
  signal: AbortSignal,
): AsyncGenerator<readonly Entry[]> {
  const ended = new AbortController();
  const pages = (async function* () {
    yield* context.options.backend.read(from, ended.signal);
  })();
  try {
    for (;;) {
      const next = await context
        .until(signal, () => pages.next())
        .catch((cause: unknown) => {
          throw new ReadFailure("read()", { cause });
        });
      context.failures.onSuccess("read()");
      if (next.done) return;
      checkPage(next.value);
      // A page is kept during the reads that check a gap, for which the backend may reuse a buffer.
      yield next.value.map(({ position, bytes }) => ({ position, bytes: copyBytes(bytes) }));
    }
  } finally {
    ended.abort();
    pages.return().catch(() => undefined);
  }
}

/** @throws OracleError TSO_INVALID_OPTION */
function checkPage(page: readonly Entry[]): void {
  if (!Array.isArray(page) || !page.every((entry) => isBytes(entry?.bytes))) {
    throw invalidOption(
      "the backend's read() must yield arrays of { position, bytes }, where bytes is a Uint8Array",
    );
  }
  let previous = 0;
  for (const { position } of page) {
    checkPosition("read", position);
    if (position <= previous) {
      throw invalidOption(
        `the backend's read() returned position ${position} after ${previous}, but must keep the log's order`,
      );
    }
    previous = position;
  }
}
