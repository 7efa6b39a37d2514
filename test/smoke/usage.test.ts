/** Wrong usage ends with 2, and with an error that names the value and the limit. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { expectUsageError, runInProcess } from "../support/in-process.ts";
import { reservePort } from "../support/processes/ports.ts";
import { type Ended, Processes } from "../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

/** In an empty directory, where a command that is wrongly accepted does no harm. */
const run = (args: readonly string[]): Promise<Ended> =>
  runInProcess(args, { cwd: processes.directory() });

type Case = readonly [what: string, args: readonly string[], named: readonly string[]];

const TOO_MANY_ENDPOINTS = Array(65).fill("127.0.0.1:1").join(",");

test.each<Case>([
  ["an unknown flag", ["ts", "--cuont", "1"], ["'--cuont'", "--count?"]],
  ["an unknown flag of the bare command", ["--lsten", "127.0.0.1:0"], ["'--lsten'", "--listen?"]],
  [
    "a driver of Rust tsoracle",
    ["serve", "openraft", "--id", "2", "--raft-addr", "10.0.0.2:51001", "--raft-dir", "/data"],
    ["\n  tsoracle serve paxos --node-id 2 "],
  ],
  ["an unknown command", ["srve"], ['"srve"', "serve?"]],
  ["an unknown verb", ["seq", "nxt"], ["'nxt'", "next?"]],
  ["one argument too many", ["seq", "next", "a", "b"], ["too many arguments"]],
  ["a missing argument", ["seq", "peek"], ["missing", "'key'"]],
  ["a missing value", ["ts", "-n"], ["--count", "missing"]],
  ["a missing flag that is required", ["seq", "init", "a"], ["--first"]],
  [
    "an empty directory name",
    ["init", "--seed-physical-ms", "1", "--state-dir="],
    ["--state-dir", "empty"],
  ],
  ["an unknown kind of values", ["seq", "init", "--values", "max"], ["'max'", "last, next"]],
  ["a count of 0", ["ts", "-n", "0"], ['"0"', "1 to 10000000"]],
  ["a count that is not a whole number", ["ts", "-n", "1e3"], ['"1e3"', "1 to 10000000"]],
  ["a time without a unit", ["ts", "--timeout", "3"], ['"3"', "250ms"]],
  ["a wait that is longer than a timer", ["--shutdown-grace", "25d"], ['"25d"', "0s to 1d"]],
  ["the same in a client", ["ts", "--timeout", "25d"], ['"25d"', "1ms to 1h"]],
  ["an empty address in a list", ["ts", "--endpoints", "127.0.0.1:1,"], ['""', "HOST:PORT"]],
  [
    "a wrong address in the list of an administrative verb",
    ["seq", "list", "--endpoints", "127.0.0.1:1,x"],
    ['"x"', "HOST:PORT"],
  ],
  ["too many endpoints", ["ts", "--endpoints", TOO_MANY_ENDPOINTS], ["1 to 64", "65"]],
  [
    "an address with another scheme",
    ["ts", "--endpoints", "dns://127.0.0.1:1"],
    ['"dns://127.0.0.1:1"', "HOST:PORT"],
  ],
  ["a port beyond the last", ["--listen", "127.0.0.1:65536"], ['"127.0.0.1:65536"', "65535"]],
  ["an unknown log level", ["--log", "loud"], ['"loud"', "trace, debug, info, warn, error", "off"]],
  ["a timestamp beyond 64 bits", ["decode", "18446744073709551616"], ["0 to 2^64-1"]],
  ["a negative timestamp", ["decode", "--", "-1"], ['"-1"', "0 to 2^64-1"]],
  [
    "a seed beyond 46 bits",
    ["init", "--seed-physical-ms", "70368744177664"],
    ["0 to 70368744177663"],
  ],
  [
    "a client certificate without its key",
    ["ts", "--client-tls-cert", "x"],
    ["--client-tls-cert", "--client-tls-key"],
  ],
  ["a certificate without its key", ["--tls-cert", "x"], ["--tls-cert", "--tls-key"]],
  [
    "a client CA without a certificate",
    ["--tls-client-ca", "x"],
    ["--tls-client-ca", "--tls-cert", "--tls-key"],
  ],
  [
    "a certificate that does not exist",
    ["--tls-cert", "no.pem", "--tls-key", "no.pem"],
    ["--tls-cert no.pem", "ENOENT"],
  ],
  [
    "a metrics address without a port",
    ["--metrics-listen", "127.0.0.1"],
    ['"127.0.0.1"', "HOST:PORT"],
  ],
  [
    "an admin address without a port",
    ["serve", "paxos", "--admin-listen", "127.0.0.1"],
    ['"127.0.0.1"', "HOST:PORT"],
  ],
  [
    "an admin address for a single server",
    ["serve", "file", "--admin-listen", "127.0.0.1:0"],
    ["unknown option '--admin-listen'"],
  ],
])("%s", async (_, args, named) => {
  expectUsageError(await run(args), named);
});

test.each<readonly [args: readonly string[], named: readonly string[]]>([
  [
    ["--mode", "all"],
    ["'all'", "ts, batch, seq"],
  ],
  [
    ["--callers", "0"],
    ['"0"', "1 to 10000"],
  ],
  [
    ["--callers", "10001"],
    ['"10001"', "1 to 10000"],
  ],
  [
    ["--mode", "batch", "--batch", "262145"],
    ['"262145"', "1 to 262144"],
  ],
  [
    ["--batch", "5"],
    ["--batch 5", "--mode batch", "ts"],
  ],
  [
    ["--mode", "batch", "--key", "a"],
    ["--key a", "--mode seq", "batch"],
  ],
  [
    ["--duration", "5"],
    ['"5"', "250ms"],
  ],
  [
    ["--duration", "99ms"],
    ['"99ms"', "100ms to 1d"],
  ],
  [
    ["--warmup", "2h"],
    ['"2h"', "0s to 1h"],
  ],
  [
    ["--timeout", "0s"],
    ['"0s"', "1ms to 1h"],
  ],
  [
    ["--endpoints", "127.0.0.1"],
    ['"127.0.0.1"', "HOST:PORT"],
  ],
  [
    ["--mode", "seq", "--key", "bench".repeat(205)],
    ["1025 bytes", "1 to 1024"],
  ],
  [
    ["--mode", "seq", "--key", "invoices/2027"],
    ['"invoices/2027"', '"bench"'],
  ],
])("bench: the error names $1", async (args, named) => {
  expectUsageError(await run(["bench", ...args]), named);
});

test.each<readonly [args: readonly string[], named: readonly string[]]>([
  [
    ["--endpoints", "127.0.0.1"],
    ['"127.0.0.1"', "HOST:PORT"],
  ],
  [
    ["--endpoints", TOO_MANY_ENDPOINTS],
    ["1 to 64", "65"],
  ],
  [
    ["--duration", "0s"],
    ['"0s"', "1s to 1d"],
  ],
  [
    ["--rate", "1001"],
    ['"1001"', "1 to 1000"],
  ],
  [
    ["--duration", "1d"],
    ["8640000", "200000"],
  ],
])("verify: the error names $1", async (args, named) => {
  expectUsageError(await run(["verify", ...args]), named);
});

test.each(["50551", "50551,50551,50552", "1,2,x", "0,1,2"])("cluster --ports %s", async (ports) => {
  expectUsageError(await run(["cluster", "--ports", ports]), ["--ports", ports]);
});

describe("the location of the state", () => {
  const url = "postgres://user:s3cret@ADDRESS/db";
  const pg = `--postgres-url ${url}`;
  const etcd = "--etcd-endpoints ADDRESS";

  test.each<readonly [line: string, named: readonly string[]]>([
    ["serve postgres", ["--postgres-url", "PGHOST"]],
    ["serve postgres --postgres-url=", ["--postgres-url", "PGHOST"]],
    [`serve postgres ${pg} --postgres-lease 61s`, ['"61s"', "1s to 60s"]],
    [`serve postgres ${pg} --listen 127.0.0.1:0`, ["port 0"]],
    [`serve postgres ${pg} --postgres-password-file ./none`, ["./none", "ENOENT"]],
    ["serve postgres --print-schema --postgres-schema pg_x", ['"pg_x"']],
    [`serve postgres --postgres-uri=${url}`, ["--postgres-uri=***"]],
    [`serve postgres --advertise postgres://ADDRESS/db?password=s3cret`, ["password=***"]],
    [`doctor --data-dir ${url}`, ["--data-dir", "is a URL"]],
    [`doctor ${pg} ${etcd}`, ["--etcd-endpoints", "--postgres-url"]],
    [`doctor ${pg} --etcd-prefix /a/`, ["--etcd-prefix", "--postgres-url"]],
    [`export file ${etcd} --postgres-schema a`, ["--postgres-schema", "--etcd-endpoints"]],
    [`import file --endpoints ADDRESS ${pg}`, ["--postgres-url", "--endpoints"]],
    ["seq list --endpoints ADDRESS --postgres-schema a", ["--postgres-schema", "--postgres-url"]],
    ["recover", ["--data-dir", "--etcd-endpoints", "--postgres-url"]],
    [`recover --data-dir . ${pg}`, ["--data-dir", "--postgres-url"]],
    ["recover --data-dir . --etcd-prefix /a/", ["--etcd-prefix", "--data-dir"]],
    [`recover ${pg} --machines app.js`, ["--machines", "PostgreSQL"]],
    [`recover ${etcd} --peer-tls-ca ca.pem`, ["--peer-tls-ca", "etcd"]],
    [`recover ${etcd} --old-machines-are-off`, ["--old-machines-are-off", "etcd"]],
    [`recover ${pg} --skip 1 --nothing-is-missing`, ["--nothing-is-missing", "--skip"]],
  ])("%s", async (line, named) => {
    // A command that is wrongly accepted must not reach a server on this machine.
    const port = await reservePort();
    const address = `127.0.0.1:${port}`;
    const ended = await runInProcess(line.replaceAll("ADDRESS", address).split(" "), {
      cwd: processes.directory(),
      env: { PGHOST: "", PGDATABASE: "", PGPORT: `${port}`, TSORACLE_LISTEN: address },
    });
    expect(expectUsageError(ended, named)).not.toContain("s3cret");
  });
});

describe("a configuration file", () => {
  test.each<readonly [what: string, content: unknown, named: readonly string[]]>([
    ["an unknown key", { "lease-ttl-flor": "5s" }, ['key "lease-ttl-flor"', "lease-ttl-floor?"]],
    ["a key of JavaScript's own", '{ "__proto__": "5s" }', ['key "__proto__"']],
    ["a key with dashes in front", { "--log": "info" }, ['key "--log"', "log?"]],
    ["an empty directory name", { "state-dir": "" }, ['"state-dir"', "empty"]],
    ["another file", { config: "other.json" }, ['key "config"']],
    [
      "a value out of range",
      { "max-seq-count": -1 },
      ['"max-seq-count"', '"-1"', "1 to 4294967295"],
    ],
    ["a time without a unit", { "window-ahead": 3 }, ['"window-ahead"', '"3"', "250ms"]],
    ["an unknown log level", { log: "loud" }, ['"log"', '"loud"', "trace,"]],
    ["a list as a value", { listen: ["127.0.0.1:0"] }, ['"listen"', "an array", "string"]],
    ["null as a value", { listen: null }, ['"listen"', "null", "string"]],
    [
      "a string for a switch",
      { "require-data": "false" },
      ['"require-data"', "a string", "true or false"],
    ],
    ["true for an option with a value", { listen: true }, ['"listen"', "true", "string"]],
    ["invalid JSON", '{ "log": "info", }', ["line 1, column 18", "not valid JSON"]],
    ["no content", "", ["not valid JSON"]],
    ["a list", [], ["JSON object"]],
    ["null", null, ["JSON object"]],
  ])("with %s", async (_, content, named) => {
    const path = join(processes.directory(), "tsoracle.json");
    writeFileSync(path, typeof content === "string" ? content : JSON.stringify(content));
    const reason = expectUsageError(await run(["--config", path]), [path, ...named]);
    expect(reason, "one line").not.toContain("\n");
  });

  test.each([
    ["missing.json", "ENOENT"],
    [".", "EISDIR"],
  ])("that cannot be read: %s", async (name, code) => {
    const path = join(processes.directory(), name);
    expectUsageError(await run(["--config", path]), [path, code]);
  });
});
