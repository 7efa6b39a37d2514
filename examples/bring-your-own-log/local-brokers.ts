/**
 * Runs three JetStream servers on loopback, with the streams that service.ts needs, and the spare
 * bucket `billing-2` for a recovery drill. Ctrl-C stops them, and deletes their data.
 *
 *     npx tsx examples/bring-your-own-log/local-brokers.ts
 */
import { freePorts } from "../free-ports.ts";
import { findMissing } from "./requirements.ts";

const missing = await findMissing();
if (missing !== undefined) {
  console.error(`${missing} is not installed`);
  process.exit(2);
}

const { Brokers, createBucket, createStream, dial } = await import("./brokers.ts");
process.on("SIGINT", () => process.exit(130));
process.on("SIGTERM", () => process.exit(143));
const brokers = new Brokers(await freePorts(9));
const connection = await brokers.whileRunning(dial(brokers.servers));
for (const stream of ["billing", "invoices"]) {
  await brokers.whileRunning(createStream(connection, stream));
}
await createBucket(connection, "billing-2");
await connection.close();
console.log(
  `export BROKERS=${brokers.servers.join(",")} MONITORING=${brokers.monitoring.join(",")}`,
);
