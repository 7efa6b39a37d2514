/**
 * Compares a single node or a cluster of this project with Rust tsoracle, both under a shared load
 * generator and with each project's own client. The sides alternate within one run. Prints a table;
 * `bench/README.md` explains its rows and the prerequisites.
 *
 *     npm run bench -- rust --only h2load --side ours
 */
import { mkdtempSync, rmSync, statfsSync } from "node:fs";
import { cpus, tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { type Client, type Measured, measure, warmUp } from "../support/rust/clients.ts";
import { startCluster } from "../support/rust/clusters.ts";
import { findPrograms } from "../support/rust/programs.ts";
import { ROWS, type Row } from "../support/rust/rows.ts";
import { type OracleServer, SIDES, type SideName, startServer } from "../support/rust/server.ts";
import { jsonRow, tableHead, tableRow } from "../support/rust/table.ts";

const { values: flags } = parseArgs({
  options: {
    seconds: { type: "string", default: "2" },
    rounds: { type: "string", default: "5" },
    only: { type: "string", multiple: true, default: [] },
    side: { type: "string" },
    original: { type: "string" },
    cluster: { type: "string" },
    json: { type: "boolean", default: false },
  },
});
const [seconds, rounds] = [Number(flags.seconds), Number(flags.rounds)];
const sides = SIDES.filter((side) => flags.side === undefined || side === flags.side);
const chosen = ROWS.filter(
  ({ name }) =>
    flags.only.length === 0 ||
    flags.only.some((only) => name === only || name.startsWith(`${only}-`)),
);
/** The cluster driver of Rust tsoracle takes 25 minutes to build, so it is not built here. */
const rows = chosen.filter(({ nodes }) => nodes === 1 || flags.cluster !== undefined);
if (rows.length < chosen.length)
  console.error(
    "skipping the cluster rows: they require --cluster PATH, a Rust tsoracle binary with the openraft driver",
  );
if (!(seconds > 0) || !(rounds >= 1) || sides.length === 0 || rows.length === 0) {
  console.error(
    `nothing to measure with ${process.argv.slice(2).join(" ")}: sides are ${SIDES.join(" and ")}, rows ${ROWS.map(({ name }) => name).join(", ")}`,
  );
  process.exit(2);
}

const programs = findPrograms({
  sides,
  original: flags.original,
  loads: new Set(rows.map(({ load }) => load)),
});
const directory = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
/** The servers, keyed by number of nodes and by side. */
const servers = new Map<Row["nodes"], ReadonlyMap<SideName, OracleServer>>();
// This project's servers inherit the setting. The claims row would exceed the default limit.
process.env["TSORACLE_CLAIMS_MAX"] = "10000000";
process.once("SIGTERM", () => process.exit(143)); // the servers are killed when this process exits
try {
  const fileSystem = `0x${statfsSync(directory).type.toString(16)}`;
  const machine = {
    cores: cpus().length,
    cpu: cpus()[0]?.model,
    node: process.version,
    fileSystem,
    seconds,
    rounds,
  };
  console.log(JSON.stringify(machine));
  if (!flags.json) console.log(tableHead());
  for (const row of rows) {
    if (!servers.has(row.nodes)) servers.set(row.nodes, await startServers(row.nodes));
    console.log((flags.json ? jsonRow : tableRow)(row.name, await measureRow(row)));
  }
} finally {
  for (const each of servers.values()) for (const server of each.values()) await server.close();
  rmSync(directory, { recursive: true });
}

async function startServers(nodes: Row["nodes"]): Promise<ReadonlyMap<SideName, OracleServer>> {
  const started = new Map<SideName, OracleServer>();
  for (const side of sides) {
    const place = join(directory, `${side}-${nodes}`);
    const server =
      nodes === 1
        ? await startServer(programs.servers[side], place)
        : await startCluster(side, flags.cluster ?? "", place);
    started.set(side, server);
  }
  return started;
}

async function measureRow(row: Row): Promise<ReadonlyMap<SideName, readonly Measured[]>> {
  const found = new Map(sides.map((side): [SideName, Measured[]] => [side, []]));
  const clients = new Map<SideName, Client>();
  const serversOf = servers.get(row.nodes) ?? new Map<SideName, OracleServer>();
  try {
    for (const [side, server] of serversOf) {
      const client = await row.open({
        side,
        server,
        directory,
        originalClient: programs.originalClient,
      });
      clients.set(side, client);
      await warmUp(client);
    }
    for (let round = 1; round <= rounds; round++) {
      for (const [side, server] of serversOf) {
        const client = clients.get(side);
        if (client !== undefined) found.get(side)?.push(await measure(client, server, seconds));
      }
    }
  } finally {
    for (const client of clients.values()) await client.close();
  }
  return found;
}
