/**
 * Builds the package and runs one benchmark from `suites/`. Without a name, lists the benchmarks.
 *
 *     npm run bench -- NAME [OPTIONS]
 */
import { spawnSync } from "node:child_process";

const SUITES = new Map([
  ["table", "the published comparison with Rust tsoracle, etcd and PostgreSQL"],
  ["checkout", "getTs and getSeq, compared with another built checkout"],
  ["standalone-failover", "how long clients wait after the leader is killed, paused or stalled"],
  ["deployments", "getTs and getSeq on each driver of `tsoracle serve`"],
  ["access", "GetTs with and without access rules"],
  ["http", "timestamps over HTTP, compared with a bare node:http server"],
  ["claims", "getSeq with and without claims"],
  ["lease-handover", "how long a waiter takes to start after a lease is released"],
  ["keys", "time and memory with up to a million sequences"],
  ["startup", "CPU time of short commands and of importing the client"],
  ["log", "the replicated log, compared with etcd"],
  ["connect", "commands through `connect`, compared with a follower and with PostgreSQL"],
  ["host-log", "invoices on JetStream, against plain appends to the same stream"],
  ["repairs", "the cost of a revert and of recording callers, compared with another checkout"],
  ["archive", "the cost of an archive and of its tools, compared with another built checkout"],
  ["tenants", "latency while an application on the same log misbehaves"],
  ["soak", "whether memory, descriptors or disk use grow while clients come and go"],
]);

// The suite parses the remaining arguments.
const [name] = process.argv.splice(2, 1);
if (name === undefined || name === "--help") {
  console.log(usage());
} else if (!SUITES.has(name)) {
  console.error(`there is no benchmark ${JSON.stringify(name)}\n\n${usage()}`);
  process.exitCode = 2;
} else {
  // Standard output is reserved for results.
  const { status } = spawnSync("npm", ["run", "--silent", "build"], { stdio: ["ignore", 2, 2] });
  if (status === 0) await import(`./suites/${name}.ts`);
  else process.exitCode = 1;
}

function usage(): string {
  const lines = [...SUITES].map(([each, subject]) => `  ${each.padEnd(21)}${subject}`);
  return ["Usage: npm run bench -- NAME [OPTIONS]", "", ...lines].join("\n");
}
