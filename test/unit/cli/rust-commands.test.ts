/**
 * Command lines of tsoracle in Rust, in the forms that its flags allow: each is accepted, or
 * refused with one that is.
 */
import type { Command } from "commander";
import { expect, test } from "vitest";
import { createProgram } from "../../../src/cli/main.ts";
import { suggestEquivalent } from "../../../src/cli/migrate/rust-commands.ts";
import { resolveMembership } from "../../../src/cli/serve/membership.ts";
import { readServeFlags, type ServePaxosFlags } from "../../../src/cli/serve/options.ts";

const HERE = Symbol("parsed, and not run");

/** The options that a command line sets. */
async function parsed(words: readonly string[]): Promise<object> {
  const program = await createProgram();
  const run: Command[] = [];
  program.hook("preAction", (_, command) => {
    run.push(command);
    if (command.parent?.name() === "serve") throw HERE;
  });
  for (const leaf of leavesOf(program)) {
    leaf.configureOutput({ writeErr: () => undefined });
    if (leaf.parent?.name() !== "serve") leaf.action(() => undefined);
  }
  await program.parseAsync(words, { from: "user" }).catch((error: unknown) => {
    if (error !== HERE) throw error;
  });
  const [found] = run;
  if (found === undefined) throw new Error("no command was found");
  if (found.parent?.name() !== "serve") return { ...found.opts<object>(), args: found.args };
  const flags = await readServeFlags<ServePaxosFlags>(found);
  if (found.name() === "paxos") resolveMembership(flags);
  return flags;
}

function leavesOf(command: Command): readonly Command[] {
  const inner = command.commands as readonly Command[];
  return inner.length === 0 ? [command] : inner.flatMap(leavesOf);
}

const wordsOf = (line: string): readonly string[] =>
  (line.match(/(?:[^\s']|'[^']*')+/g) ?? []).map((word) => word.replaceAll("'", ""));

const PEERS = "1=10.0.0.1:51001,2=10.0.0.2:51001,3=10.0.0.3:51001";
const CLIENTS = "1=10.0.0.1:50551,2=10.0.0.2:50551,3=10.0.0.3:50551";
const PAXOS = `serve paxos --node-id 1 --peer-listen 0.0.0.0:51001 --peers ${PEERS} --tso-peers ${CLIENTS} --data-dir /data`;
const TLS = "--tls-cert /tls/tls.crt --tls-key /tls/tls.key";
const PEER_TLS =
  "--peer-tls-cert /tls/tls.crt --peer-tls-key /tls/tls.key --peer-tls-ca /tls/ca.crt";

const accepted: readonly (readonly [line: string, options?: object])[] = [
  ["", { stateDir: "./tsoracle-data", listen: "127.0.0.1:50551" }],
  ["--listen 0.0.0.0:50551", { listen: "0.0.0.0:50551" }],
  ["--state-dir /var/lib/tsoracle", { stateDir: "/var/lib/tsoracle" }],
  ["--state-dir=/data --listen=[::]:50551", { stateDir: "/data", listen: "[::]:50551" }],
  ["serve file", { windowAhead: 3_000 }],
  ["serve file --state-dir ./tsoracle-data --listen 127.0.0.1:50551"],
  ["serve file --window-ahead 2min", { windowAhead: 120_000 }],
  ["serve file --window-ahead '1m 30s'", { windowAhead: 90_000 }],
  ["serve file --window-ahead=1m30s", { windowAhead: 90_000 }],
  ["serve file --window-ahead 3sec --failover-advance 500millis", { failoverAdvance: 500 }],
  ["serve file --window-ahead '3 seconds'", { windowAhead: 3_000 }],
  ["serve file --failover-advance 1s", { failoverAdvance: 1_000 }],
  ["serve file --failover-advance 500000us", { failoverAdvance: 500 }],
  ["serve file --lease-ttl-floor 5s --lease-ttl-ceiling 300s", { leaseTtlCeiling: 300_000 }],
  ["serve file --lease-ttl-ceiling '1hour 12min 5s'", { leaseTtlCeiling: 4_325_000 }],
  ["serve file --lease-ttl-ceiling=1day", { leaseTtlCeiling: 86_400_000 }],
  ["serve file --heartbeat-interval 0s", { heartbeatInterval: 0 }],
  ["serve file --heartbeat-interval 0", { heartbeatInterval: 0 }],
  ["serve file --heartbeat-interval 1min", { heartbeatInterval: 60_000 }],
  ["serve file --log info", { log: { level: "info", ignored: [] } }],
  ["serve file --log trace", { log: { level: "debug", ignored: [] } }],
  ["serve file --log off", { log: { level: "silent", ignored: [] } }],
  ["serve file --log WARN", { log: { level: "warn", ignored: [] } }],
  [
    "serve file --log info,tsoracle_server=debug",
    { log: { level: "info", ignored: ["tsoracle_server=debug"] } },
  ],
  [
    "serve file --log=warn,tsoracle::heartbeat=info,h2=off",
    { log: { level: "warn", ignored: ["tsoracle::heartbeat=info", "h2=off"] } },
  ],
  ["serve file --log tsoracle=debug,warn", { log: { level: "debug", ignored: [] } }],
  ["serve file --log tonic=warn", { log: { level: "info", ignored: ["tonic=warn"] } }],
  ["serve file --metrics-listen 0.0.0.0:9551", { metricsListen: "0.0.0.0:9551" }],
  ["serve file --no-metrics", { metrics: false }],
  [`serve file ${TLS}`, { tlsCert: "/tls/tls.crt" }],
  [`serve file ${TLS} --tls-client-ca /tls/ca.crt`, { tlsClientCa: "/tls/ca.crt" }],
  [
    "serve file --state-dir /data --listen 0.0.0.0:50551 --window-ahead 3s --failover-advance 1s --log info --no-metrics",
  ],
  [`${PAXOS} --allow-insecure-peer`, { nodeId: 1, allowInsecurePeer: true }],
  [`${PAXOS} --listen 0.0.0.0:50551 --allow-insecure-peer`, { listen: "0.0.0.0:50551" }],
  [`${PAXOS} ${PEER_TLS}`, { peerTlsCa: "/tls/ca.crt" }],
  [`${PAXOS} ${PEER_TLS} ${TLS} --tls-client-ca /tls/ca.crt`],
  [`${PAXOS} --tick-interval 20ms --allow-insecure-peer`, { tickInterval: 20 }],
  [`${PAXOS} --tick-interval=20millis --log=off --no-metrics`, { tickInterval: 20 }],
  [`${PAXOS} --metrics-listen 0.0.0.0:9551 --window-ahead 3s --failover-advance 1s`],
  [
    `serve paxos --node-id=2 --peer-listen=127.0.0.1:51001 --peers=${PEERS} --tso-peers=${CLIENTS} --data-dir=./node2`,
    { nodeId: 2 },
  ],
  ["init --seed-physical-ms 1700000000000", { seedPhysicalMs: 1_700_000_000_000 }],
  ["init --seed-physical-ms=0 --state-dir=/data", { stateDir: "/data" }],
  ["admin members --endpoint http://10.0.0.1:50551", { endpoints: ["10.0.0.1:50551"], tls: false }],
  ["admin members --endpoint=http://10.0.0.1:50551/", { endpoints: ["10.0.0.1:50551"] }],
  [
    "admin members --endpoint https://oracle-0:50551 --client-tls-cert a --client-tls-key b --client-tls-ca c",
    { endpoints: ["oracle-0:50551"], tls: true },
  ],
  ["admin capabilities --endpoint http://10.0.0.1:50551 --json", { json: true }],
];

const OPENRAFT = "serve openraft --id 1 --raft-addr 10.0.0.1:51001 --raft-dir /data/raft";
const MEMBERS =
  "1=10.0.0.1:51001/10.0.0.1:50551/10.0.0.1:51002,2=10.0.0.2:51001/10.0.0.2:50551/10.0.0.2:51002,3=10.0.0.3:51001/10.0.0.3:50551/10.0.0.3:51002";
const NODE = `tsoracle serve paxos --node-id 1 --peers ${PEERS} --tso-peers ${CLIENTS} --data-dir /data/raft-paxos`;
const UNLISTED =
  "tsoracle serve paxos --node-id 2 --peers LIST --tso-peers LIST --data-dir /data/raft-paxos --peer-listen 0.0.0.0:51001";

const replaced: readonly (readonly [line: string, instead: string])[] = [
  [`${OPENRAFT} --bootstrap --members ${MEMBERS}`, NODE],
  [`${OPENRAFT} --bootstrap --members=${MEMBERS} --log=warn`, `${NODE} --log warn`],
  [
    `${OPENRAFT} --bootstrap --members ${MEMBERS} --listen 0.0.0.0:50551 --window-ahead '1m 30s' --allow-insecure-peer`,
    `${NODE} --listen 0.0.0.0:50551 --window-ahead '1m 30s' --allow-insecure-peer`,
  ],
  [
    `${OPENRAFT} --bootstrap --members ${MEMBERS} --heartbeat-ms 250 --election-min-ms 1000 --election-max-ms 2000`,
    NODE,
  ],
  [
    `${OPENRAFT.replace("10.0.0.1", "0.0.0.0")} --bootstrap --members ${MEMBERS} ${PEER_TLS}`,
    `${NODE} --peer-listen 0.0.0.0:51001 ${PEER_TLS}`,
  ],
  [
    `${OPENRAFT} --bootstrap --members ${MEMBERS} --admin-listen 127.0.0.1:51002 --no-metrics`,
    `${NODE} --admin-listen 127.0.0.1:51002 --no-metrics`,
  ],
  [
    `${OPENRAFT} --bootstrap --members ${MEMBERS.split(",")[0]}`,
    "tsoracle serve paxos --node-id 1 --peers 1=10.0.0.1:51001 --tso-peers 1=10.0.0.1:50551 --data-dir /data/raft-paxos --init",
  ],
  ["serve openraft --id 2 --raft-addr 0.0.0.0:51001 --raft-dir /data/raft", UNLISTED],
  ["serve openraft --id=2 --raft-addr=0.0.0.0:51001 --raft-dir=/data/raft/", UNLISTED],
  ["export file --state-dir /data", "tsoracle export oracle.export --data-dir /data"],
  ["export file --state-dir=/data --compact", "tsoracle export oracle.export --data-dir /data"],
  [
    "admin add-learner --endpoint http://10.0.0.1:51002 --id 4 --raft-addr 10.0.0.4:51001 --service-endpoint 10.0.0.4:50551 --admin-endpoint 10.0.0.4:51002",
    "tsoracle admin add-learner 10.0.0.4:51001 --endpoint http://10.0.0.1:51002",
  ],
  [
    "admin promote --endpoint http://10.0.0.1:51002 --id 4",
    "tsoracle admin promote 4 --endpoint http://10.0.0.1:51002",
  ],
  [
    "admin remove --endpoint=http://10.0.0.1:51002 --id=4",
    "tsoracle admin remove 4 --endpoint http://10.0.0.1:51002",
  ],
  [
    "admin members --endpoint http://10.0.0.1:51002 --capabilities",
    "tsoracle admin capabilities --endpoint http://10.0.0.1:51002",
  ],
  [
    "admin activate-format --endpoint http://10.0.0.1:51002 --target 5",
    "tsoracle admin capabilities --endpoint http://10.0.0.1:51002",
  ],
];

test("the table has at least sixty commands", () => {
  expect(accepted.length + replaced.length).toBeGreaterThanOrEqual(60);
});

const lines = accepted.map(([line, options = {}]) => [line, options] as const);
test.each(lines)("accepts tsoracle %s", async (line, options) => {
  const words = wordsOf(line);
  expect(suggestEquivalent(words)).toBeUndefined();
  expect(await parsed(words)).toMatchObject(options);
});

test.each(replaced)("%s is refused: %s", async (line, instead) => {
  const [, named = ""] = /^ {2}(tsoracle .*)$/m.exec(suggestEquivalent(wordsOf(line)) ?? "") ?? [];
  expect(named).toBe(instead);
  const complete = instead.replace("LIST", PEERS).replace("LIST", CLIENTS);
  await parsed(wordsOf(complete).slice(1));
});

test("the commands of this package with the same names are left alone", () => {
  for (const line of [
    "export file --data-dir /data",
    "admin promote 4",
    "admin add-learner 10.0.0.4:51001",
    "serve openraft --help",
  ]) {
    expect(suggestEquivalent(wordsOf(line))).toBeUndefined();
  }
});
