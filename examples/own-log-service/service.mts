/**
 * One node, which issues invoices over HTTP and publishes them while it leads.
 *
 *     NODE_ID=1 node service.mts [--init]
 */
import { createServer } from "node:http";
import { openHostLog } from "tsoracle";
import { embedMachines } from "tsoracle/app";
import { ledger } from "./billing.mts";
import { backend, init, node, port, publish } from "./settings.mts";

const { machine, start } = embedMachines({ ledger });
const log = await openHostLog({ backend, machine, node, init, logger: console });
const app = await start(log);

app.consume(
  "ledger",
  "publisher",
  async ({ writes }, { signal }) => {
    for (const write of writes) {
      if (write.type === "set") await publish(write.key, write.row.number, signal);
    }
  },
  {
    // It runs if the publisher is new, or has fallen behind by more than `retentionBytes`.
    async rebuild(scan, { signal }) {
      for await (const [order, { number }] of scan.entries("invoices")) {
        await publish(order, number, signal);
      }
    },
  },
);

const http = createServer(({ method, url = "" }, response) => {
  // A connection that a caller keeps reusing would prevent the shutdown.
  if (!http.listening) response.setHeader("connection", "close");
  const [, order] = /^\/invoices\/([\w-]{1,100})$/.exec(url) ?? [];
  if (method !== "PUT" || !order) return response.writeHead(404).end("use PUT /invoices/ID\n");
  return app.machines.ledger.issue(order).then(
    (number) => response.end(`${number}\n`),
    (error) => response.writeHead(error.refusal ? 409 : 503).end(`${error.message}\n`),
  );
}).listen(port, "127.0.0.1", () => console.log("listening"));

function stop(): void {
  http.close(app.close);
  setTimeout(() => http.closeAllConnections(), 10_000).unref();
}
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, stop);
await app.done.finally(() => backend.close()); // After a failure, the rejection ends the process.
