/** A host of the example in its own process, which answers its parent. Arguments: NODE SERVERS MONITORING. */
import { createJetStreamLog } from "tsoracle/logs/jetstream";
import { startHost } from "../../examples/bring-your-own-log/host.ts";

process.on("disconnect", () => process.exit());
const [node, servers = "", monitoring = "", init] = process.argv.slice(2);
const report = (message: object) => process.send?.(message);
const host = await startHost({
  backend: await createJetStreamLog({
    connection: { servers: servers.split(",") },
    monitoring: monitoring.split(","),
    stream: "billing",
    deletesEntries: true,
  }),
  node: Number(node),
  init: init === "init",
  electionTimeoutMs: 1_500,
  snapshotEntries: 20,
});
host.log.done.catch((error) => report({ event: "stopped", error: String(error) }));
process.on("message", async (order: string) => {
  if (order !== "audit") {
    const number = await host.issue(order);
    if (number !== undefined) report({ event: "issued", order, number });
    return;
  }
  const next = Number(host.oracle.state.sequence("invoices")?.next);
  const invoices = Object.fromEntries(
    [...host.ledger.orders].map(([id, { invoice }]) => [id, invoice]),
  );
  report({ event: "audited", books: { next, invoices } });
});
report({ event: "ready" });
