/** One node of the service, for `tsoracle serve paxos --app`. See `examples/README.md`. */
import { defineApplication } from "tsoracle/app";
import { ledger } from "./service.ts";

const { REPORTS_URL } = process.env;

process.once("disconnect", () => process.exit()); // The demonstration that forked it has ended.

// biome-ignore lint/style/noDefaultExport: the command runs the default export
export default defineApplication({
  machines: { ledger },
  expose: { ledger: ["issue", "pay", "purge", "invoicesOf"] },
  async start(node) {
    // One node at a time runs it. A change can arrive twice, so give a mail service the write's key.
    node.consume(
      "ledger",
      "receipts",
      ({ command, writes }) => {
        for (const write of command === "pay" ? writes : []) {
          if (write.type === "set") {
            console.log(`receipt for ${write.key.join("/")} to ${write.row.customer}`);
          }
        }
      },
      { from: "now" },
    );

    const stopping = new AbortController();
    if (REPORTS_URL) {
      const { copyToPostgres } = await import("./reports.ts");
      void copyToPostgres(node, REPORTS_URL, stopping.signal);
    }
    return () => stopping.abort();
  },
});
