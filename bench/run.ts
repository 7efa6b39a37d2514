/**
 * Builds the package and runs one benchmark from `suites/`. Without a name, lists the benchmarks.
 *
 *     npm run bench -- NAME [OPTIONS]
 */
import { spawnSync } from "node:child_process";

const SUITES = new Map([
  ["table", "the published comparison with Rust tsoracle, etcd and PostgreSQL"],
  ["checkout", "getTs and getSeq, compared with another built checkout"],
  ["growth", "whether a call costs more as the rest of the state fills"],
  ["host-log", "the rate of invoices on JetStream, or their waits on PostgreSQL"],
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
  const lines = [...SUITES].map(([each, subject]) => `  ${each.padEnd(10)}${subject}`);
  return ["Usage: npm run bench -- NAME [OPTIONS]", "", ...lines].join("\n");
}
