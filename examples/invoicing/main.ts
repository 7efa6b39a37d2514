/** Runs one node of the service. `examples/README.md` lists the environment variables. */
import { resolve } from "node:path";
import { serve } from "@hono/node-server";
import { startNode } from "tsoracle/app";
import { createApi, ledger } from "./service.ts";

const { NODE_ID, PEERS, DIRECTORY = "./invoicing-data", PORT = "3000", REPORTS_URL } = process.env;
const { ARCHIVE = `${resolve(DIRECTORY)}-archive` } = process.env;

process.once("disconnect", () => process.exit()); // The demonstration that forked it has ended.
const node = await startNode({
  directory: DIRECTORY,
  machines: { ledger },
  archive: { directory: ARCHIVE, keepDays: 7 },
  id: NODE_ID === undefined ? undefined : Number(NODE_ID),
  peers: PEERS,
  init: process.argv.includes("--init"),
});
const server = serve({ fetch: createApi(node).fetch, hostname: "127.0.0.1", port: Number(PORT) });

// One node at a time runs it. A change can arrive twice, so give a mail service the write's key.
node.consume(
  "ledger",
  "receipts",
  ({ command, writes }) => {
    for (const write of command === "pay" ? writes : []) {
      if (write.type === "set")
        console.log(`receipt for ${write.key.join("/")} to ${write.row.customer}`);
    }
  },
  { from: "now" },
);

const stopping = new AbortController();
process.once("SIGTERM", () => {
  stopping.abort();
  server.close(() => void node.close());
});
if (REPORTS_URL) {
  const { copyToPostgres } = await import("./reports.ts");
  void copyToPostgres(node, REPORTS_URL, stopping.signal);
}
await node.done; // It rejects if the node fails, which ends the process.
