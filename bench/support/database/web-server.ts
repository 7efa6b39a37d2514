/**
 * A `node:http` server that answers each request with the next number of a random counter. Runs as
 * a child process of the benchmark.
 *
 *     node --import tsx bench/support/database/web-server.ts oracle ADDRESS
 *     node --import tsx bench/support/database/web-server.ts postgres URL
 */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { OracleClient } from "tsoracle/client";
import { answerWithCounters } from "../counters.ts";
import { COUNTERS, drawKey } from "../orders.ts";
import { createPool } from "./pool.ts";

type TakeNumber = (key: string) => Promise<string>;

const [source, address = ""] = process.argv.slice(2);
const takeNumber = source === "oracle" ? openOracle() : await openCounterRows();

// A failed call ends the process, and thereby fails the benchmark.
const server = createServer({ keepAliveTimeout: 0 }, async (_request, response) => {
  response.end(await takeNumber(drawKey(COUNTERS)));
});
server.listen(0, "127.0.0.1", () => {
  process.send?.({ address: `127.0.0.1:${(server.address() as AddressInfo).port}` });
});
answerWithCounters();

function openOracle(): TakeNumber {
  const client = OracleClient.connect(address);
  return async (key) => String((await client.getSeq(key, 1)).start);
}

async function openCounterRows(): Promise<TakeNumber> {
  const pool = createPool(address);
  await pool.query(`
    CREATE TABLE web_counters (key text PRIMARY KEY, value bigint NOT NULL);
    INSERT INTO web_counters SELECT generate_series(0, ${COUNTERS - 1}), 0`);
  const text = "UPDATE web_counters SET value = value + 1 WHERE key = $1 RETURNING value";
  return async (key) => {
    const { rows } = await pool.query({ name: "next", text, values: [key] });
    return rows[0].value;
  };
}
