/**
 * An application node whose command is not idempotent. Its arguments are the URL of a build of
 * `tsoracle/app`, and the options of `startNode` as JSON.
 * The option `minimumCents` adds the hand-written machine `books`, with that rule.
 */
import type * as App from "../../../../src/app/index.ts";

const [library = "", json = ""] = process.argv.slice(2);
const { defineMachine, startNode, table }: typeof App = await import(library);
const { minimumCents, ...options }: Omit<App.NodeOptions, "machines"> & { minimumCents?: number } =
  JSON.parse(json);

const PAGE_ROWS = 2_000;

const ledger = defineMachine({
  state: { orders: table<number, string>(), runs: table<string, number>() },
  commands: {
    issue({ orders }, order: string, tx) {
      const number = Number(tx.nextNumber("invoices", { first: 1n }));
      orders.set(number, order);
      return number;
    },
    /** Returns how often it has run with this key. */
    count({ runs }, key: string) {
      const count = (runs.get(key) ?? 0) + 1;
      runs.set(key, count);
      return count;
    },
    identify: (_state, _input, tx) => tx.user,
  },
  queries: {
    list: ({ orders }, from: number) => orders.entries({ from, limit: PAGE_ROWS }),
    findUser: (_state, _input, context) => context.user,
  },
});
export type Ledger = typeof ledger;

async function startWithBooks() {
  // The other tests would only lose time by loading these modules.
  const { HandWrittenLedger } = await import("../../hand-written-ledger.ts");
  const { serveBooks } = await import("./books.ts");
  const books = new HandWrittenLedger(minimumCents);
  const node = await startNode({ ...options, machines: { ledger, books } });
  serveBooks(node, books);
  return node;
}

const node = await (minimumCents === undefined
  ? startNode({ ...options, machines: { ledger } })
  : startWithBooks());
process.once("SIGTERM", () => void node.close());
process.stdout.write(`serving on ${node.server.address}\n`);
await node.done;
