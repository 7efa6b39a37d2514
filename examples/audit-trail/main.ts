/**
 * Copies each change to an audit trail that outlasts the erasure of its rows.
 *
 *     npx tsx examples/audit-trail/main.ts
 */
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defineMachine, startNode, table } from "tsoracle/app";
import { appendToTrail } from "./trail.ts";

const crm = defineMachine({
  state: { addresses: table<string, string>() },
  feed: {},
  commands: {},
});

const folder = await mkdtemp(join(tmpdir(), "audit-trail-"));
const trail = join(folder, "crm.jsonl");
const node = await startNode({
  directory: join(folder, "data"),
  machines: { crm },
  init: true, // This directory is always new.
  eraseWithinDays: 30,
});
node.consume("crm", "audit", (change) => appendToTrail(trail, change), { from: "now" });

await node.correct("crm", [{ table: "addresses", key: "ada", create: true, row: "1 High St" }], {
  reason: "ticket-4711",
});
await node.waitFor(() => {
  const [audit] = node.status().machines[0]?.consumers ?? [];
  return audit?.cursor !== undefined && audit.lag === 0;
});
await node.close();

const [line = ""] = (await readFile(trail, "utf8")).split("\n");
const { command, reason, tables } = JSON.parse(line);
console.log(`${command} wrote to ${tables} because of ${reason}`);
await rm(folder, { recursive: true });
