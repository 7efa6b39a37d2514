/** Lets a test call the hand-written machine of `exposing-node.ts` over IPC. */
import type { AppNode } from "../../../../src/app/index.ts";
import {
  type Answer,
  type HandWrittenLedger,
  type Order,
  proposeOrder,
} from "../../hand-written-ledger.ts";

/** Without an order, a request reads the books. */
export interface BooksRequest {
  readonly id: number;
  readonly order?: Order | undefined;
}

export interface BooksReply {
  readonly id: number;
  readonly answer?: Answer | undefined;
  readonly books?: Books | undefined;
}

/** What a node has applied so far. */
export interface Books {
  readonly numbers: readonly (readonly [order: string, number: number])[];
  readonly problems: readonly string[];
  readonly snapshotSlot: number;
}

export function serveBooks(
  node: AppNode<{ books: HandWrittenLedger }>,
  ledger: HandWrittenLedger,
): void {
  const reply = (message: BooksReply) => process.send?.(message);
  process.on("message", async ({ id, order }: BooksRequest) => {
    if (order !== undefined) {
      reply({ id, answer: await proposeOrder(node.machines.books, order) });
      return;
    }
    const { problems, snapshot } = node.status();
    const numbers = [...ledger.numbers];
    reply({ id, books: { numbers, problems, snapshotSlot: snapshot?.slot ?? 0 } });
  });
  process.channel?.unref();
}
