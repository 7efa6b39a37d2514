/** A host of the example in its own process, which answers its parent. Arguments: NODE SERVERS. */
import { dial } from "../../examples/bring-your-own-log/brokers.ts";
import { startHost } from "../../examples/bring-your-own-log/host.ts";
import { openJetStream } from "../../examples/bring-your-own-log/log.ts";

process.on("disconnect", () => process.exit());
const [node, servers = "", init] = process.argv.slice(2);
const report = (message: object) => process.send?.(message);
const host = await startHost({
  backend: await openJetStream(await dial(servers.split(",")), "billing", { deletesEntries: true }),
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
