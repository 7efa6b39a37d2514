/**
 * An embedded server with access rules, metrics and health checks. `docs/guides/embedding.md`
 * explains them.
 *
 *     npx tsx examples/embedded-operations.ts
 */
import { Registry } from "@prometheus-io/client";
import { memoryDriver } from "tsoracle";
import { OracleClient, OracleError } from "tsoracle/client";
import { registerMetrics, serveMonitoring } from "tsoracle/monitoring";
import { createToken, OracleServer } from "tsoracle/server";

// The server stores only the hash. To load the rules from a file, use `parseAccess`, which rejects
// duplicate users and never quotes a token in an error.
const { token, hash } = createToken();
const driver = memoryDriver(); // Stores nothing, so use it only in examples and tests.
const server = await OracleServer.start({
  driver,
  listen: "127.0.0.1:0",
  access: { billing: { tokens: [hash], take: ["invoices/"] } },
});

// Use either or both. Servers that share a registry need different labels. Without Prometheus,
// `server.readings()` returns the same values as a plain object.
const registry = new Registry();
const unregister = registerMetrics({ server, registry, labels: { oracle: "orders" } });
// This port has no TLS and no authentication.
const monitoring = await serveMonitoring({ server, listen: "127.0.0.1:0" });

const client = OracleClient.connect(server.address ?? "", { token });
for (const key of ["invoices/2027", "orders/2027"]) {
  try {
    const { start } = await client.getSeq(key, 1, { first: 1n });
    console.log(`${key}: ${start}`);
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    console.log(`${key}: ${error.code}`);
  }
}

const response = await fetch(`http://${monitoring.address}/livez`);
console.log(`/livez: ${response.status}`);

await client.close();
unregister();
await server.close();
monitoring.close(); // Close the port after the server.
await driver.close();
