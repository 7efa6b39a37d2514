/** One node of the service, for `tsoracle serve paxos --app`. See `examples/README.md`. */
import { once } from "node:events";
import { serve } from "@hono/node-server";
import { defineApplication } from "tsoracle/app";
import { createApi, ledger } from "./service.ts";

const { HOST = "127.0.0.1", PORT = "3000", REPORTS_URL } = process.env;

process.once("disconnect", () => process.exit()); // The demonstration that forked it has ended.

// biome-ignore lint/style/noDefaultExport: the command runs the default export
export default defineApplication({
  machines: { ledger },
  async start(node) {
    const server = serve({ fetch: createApi(node).fetch, hostname: HOST, port: Number(PORT) });
    await once(server, "listening");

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
    if (REPORTS_URL) {
      const { copyToPostgres } = await import("./reports.ts");
      void copyToPostgres(node, REPORTS_URL, stopping.signal);
    }
    return async () => {
      stopping.abort();
      await once(server.close(), "close");
    };
  },
});
