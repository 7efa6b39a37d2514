/**
 * Makes one call through `connect`, prints its result or error code, and never closes the client.
 * Its arguments are ENDPOINTS, "command" or "query", and DEADLINE_MS.
 */
import { connect } from "../../../../src/client/index.ts";
import type { Ledger } from "./exposing-node.ts";

const [endpoints = "", kind, deadlineMs] = process.argv.slice(2);
const log = (fields: object) => process.stderr.write(`${JSON.stringify(fields)}\n`);
const app = connect<{ ledger: Ledger }>({
  endpoints,
  deadlineMs: Number(deadlineMs),
  logger: { debug: log, info: log, warn: log, error: log },
});
const call = kind === "command" ? app.machines.ledger.issue("a") : app.queries.ledger.list(2);
process.stdout.write(JSON.stringify(await call.catch((error) => error.code)));
