/** The container's entrypoint ignores no setting: each takes effect, or is an error. */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { promisify } from "node:util";
import type { Command } from "commander";
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { createProgram } from "../../../src/cli/main.ts";
import { commandLine, ENTRYPOINT, readNodeOptions } from "../../support/processes/pods.ts";
import { reservePorts } from "../../support/processes/ports.ts";

type Variables = Readonly<Record<string, string>>;

const POD = {
  DRIVER: "paxos",
  REPLICAS: "3",
  STATEFULSET_NAME: "oracle",
  PEER_SERVICE: "oracle-peer",
  POD_NAMESPACE: "prod",
  POD_NAME: "oracle-1",
} as const;
const SEGMENT = "wal-0000000000000001.seg";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "tsoracle-container-"));
});
afterEach(() => rmSync(directory, { recursive: true }));

const at = (name: string): string => join(directory, name);

function create(name: string, contents: string | Uint8Array = ""): string {
  mkdirSync(dirname(at(name)), { recursive: true });
  writeFileSync(at(name), contents);
  return at(name);
}

const run = (variables: Variables, args?: readonly string[]) =>
  commandLine(directory, { DATA_DIR: at("data"), ...variables }, args);

/** Returns the flags for the server. Of several with one name, the last one counts. */
function flagsOf(variables: Variables, given?: readonly string[]): Variables {
  const { status, args, stderr } = run(variables, given);
  expect(status, stderr).toBe(0);
  return Object.fromEntries(
    args.flatMap((word, index) => (word.startsWith("--") ? [[word, args[index + 1] ?? ""]] : [])),
  );
}

function expectRefusal(variables: Variables, named: readonly string[], given?: readonly string[]) {
  const { status, args, stderr } = run(variables, given);
  expect({ status, args }, stderr).toEqual({ status: 2, args: [""] });
  for (const each of named) expect(stderr).toContain(each);
}

const program = await createProgram();

function optionsOf(command: Command): Command["options"] {
  return [...command.options, ...command.commands.flatMap((each) => optionsOf(each as Command))];
}

function variableOf(flag: string): string | undefined {
  return optionsOf(program).find(({ long, envVar }) => long === flag && envVar)?.envVar;
}

describe("every option that the entrypoint passes", () => {
  describe.each([
    ["a single server", { NO_METRICS: "true" }],
    ["a server on PostgreSQL", { DRIVER: "postgres" }],
    ["a founder", { ...POD, ADMIN_PORT: "51002" }],
    ["a node that joins", { ...POD, POD_NAME: "oracle-3", ALLOW_INSECURE_PEER: "true" }],
  ])("to %s", (name, own) => {
    function setUp() {
      const tls = { TLS_DIR: dirname(create("tls/tls.crt")), CLIENT_MTLS: "true" };
      const base = {
        WINDOW_AHEAD: "1s",
        FAILOVER_ADVANCE: "2s",
        TIMESTAMP_LEAD_LIMIT: "30s",
        ...own,
        ...(name === "a node that joins" ? {} : tls),
      };
      const { "--empty-container": _, ...settable } = flagsOf(base);
      const passed = Object.entries(settable).map(([flag, value]) => {
        const isSwitch = value === "" || value.startsWith("--");
        // The spaces and the asterisk must arrive unchanged.
        return { flag, isSwitch, value: isSwitch ? "false" : at(`${flag} * other`) };
      });
      expect(passed.length).toBeGreaterThan(6);
      return { base, passed };
    }

    test("yields to its variable", () => {
      const { base, passed } = setUp();
      const variables = passed.map(({ flag, value }) => [variableOf(flag), value]);
      const flags = flagsOf({ ...base, ...Object.fromEntries(variables) });
      for (const { flag, isSwitch, value } of passed) {
        expect(flags[flag], flag).toBe(isSwitch ? undefined : value);
      }
    });

    test("yields to the configuration file", () => {
      const { base, passed } = setUp();
      const keys = passed.map(({ flag, isSwitch, value }) => [flag.slice(2), !isSwitch && value]);
      const config = create("tsoracle.json", JSON.stringify(Object.fromEntries(keys)));
      const flags = flagsOf({ ...base, TSORACLE_CONFIG: config });
      for (const { flag, value } of passed) {
        expect(flags[flag], flag).toBe(flag.endsWith("-dir") ? value : undefined);
      }
    });
  });

  test("comes from an argument before a variable, and from a variable before the file", () => {
    const text = JSON.stringify({ "state-dir": at("file") });
    const config = create("tsoracle.json", Buffer.from(`\ufeff${text}`, "utf16le"));
    const variables = { TSORACLE_STATE_DIR: at("variable") };
    expect(flagsOf({}, [`--config=${config}`])["--state-dir"]).toBe(at("file"));
    expect(flagsOf(variables, ["--config", config])["--state-dir"]).toBe(at("variable"));
    expect(flagsOf(variables, ["--state-dir", "argument"])["--state-dir"]).toBe("argument");
    expect(flagsOf(variables, ["--data-dir", "argument"])).not.toHaveProperty("--state-dir");
  });

  test("is refused if it is empty or unreadable", () => {
    for (const name of ["TSORACLE_STATE_DIR", "TSORACLE_LISTEN", "TSORACLE_TLS_CERT"]) {
      expectRefusal({ [name]: "" }, [`${name} is empty`]);
    }
    expectRefusal({ TSORACLE_CONFIG: at("missing") }, ["TSORACLE_CONFIG", at("missing")]);
    expectRefusal({ TSORACLE_CONFIG: create("broken", "{") }, [at("broken"), "JSON"]);
    const latin1 = create("latin1", Buffer.from('{"state-dir":"größe"}', "latin1"));
    expectRefusal({ TSORACLE_CONFIG: latin1 }, [latin1, "UTF-8"]);
  });
});

test("a node listens on IPv6, but only on the ports in its addresses", () => {
  const addresses = { TSORACLE_LISTEN: "[::]:7000", TSORACLE_PEER_LISTEN: "[::]:7001" };
  expectRefusal({ ...POD, ...addresses, PEER_PORT: "7001" }, ["[::]:7000", "50551", "TSO_PORT"]);
  expectRefusal({ ...POD, ...addresses, TSO_PORT: "7000" }, ["[::]:7001", "51001", "PEER_PORT"]);
  expect(flagsOf({ ...POD, ...addresses, TSO_PORT: "7000", PEER_PORT: "7001" })).toMatchObject({
    "--listen": "[::]:7000",
    "--peer-listen": "[::]:7001",
  });
});

test("a variable of another driver is reported", () => {
  for (const name of ["TSORACLE_PEERS", "TSORACLE_JOIN", "TSORACLE_ETCD_ENDPOINTS"]) {
    expectRefusal({ [name]: "x" }, ["DRIVER is missing", name]);
    expect(run({ DRIVER: "file", [name]: "x" }).stderr).toContain(`${name} has no effect`);
  }
  expect(run({ ...POD, TSORACLE_ELECTION_TIMEOUT: "300ms" }).stderr).toBe("");
});

test("REQUIRE_DATA passes --require-data, which overrides --init", () => {
  expect(flagsOf({}, ["--init"])).not.toHaveProperty("--require-data");
  expect(flagsOf({ REQUIRE_DATA: "true" }, ["--init"])).toHaveProperty("--require-data");
  expectRefusal({ REQUIRE_DATA: "yes" }, ["REQUIRE_DATA", "true or false"]);
});

describe("a directory other than DATA_DIR", () => {
  test.each([
    [SEGMENT, "TSORACLE_STATE_DIR", {}],
    ["state", "TSORACLE_STATE_DIR", {}],
    [SEGMENT, "TSORACLE_DATA_DIR", {}],
    ["ENGINE", "TSORACLE_DATA_DIR", POD],
    ["node/ENGINE", "TSORACLE_STATE_DIR", POD],
    [SEGMENT, "TSORACLE_DATA_DIR", POD],
    ["raft/CURRENT", "TSORACLE_DATA_DIR", POD],
  ])("is refused once DATA_DIR has %s, if %s selects it", (file, name, driver) => {
    const variables = { ...driver, [name]: at("volume") };
    create("data/lost+found/x");
    expect(Object.values(flagsOf(variables))).toContain(at("volume"));
    create(`data/${file}`);
    expectRefusal(variables, [name, at("volume"), at("data"), "contains no data"]);
  });

  test("is accepted, like PostgreSQL, if a node has only waited in DATA_DIR", () => {
    for (const name of ["ENGINE", "WAITING", "NEW-CLUSTER", `log/${SEGMENT}`]) {
      create(`data/${name}`);
    }
    expect(flagsOf({ ...POD, TSORACLE_DATA_DIR: at("volume") })["--data-dir"]).toBe(at("volume"));
    expect(run({ DRIVER: "postgres" }).status).toBe(0);
    expect(flagsOf(POD)).not.toHaveProperty("--move-from");
  });

  test("is refused for `init` if DATA_DIR has data", () => {
    create(`data/${SEGMENT}`);
    expectRefusal({ TSORACLE_STATE_DIR: at("volume") }, [at("volume"), at("data")], ["init"]);
  });

  test("is refused if the configuration file selects it", () => {
    create(`data/${SEGMENT}`);
    const config = create("tsoracle.json", JSON.stringify({ "state-dir": at("volume") }));
    expectRefusal({}, [config, at("volume"), at("data")], ["--config", config]);
  });

  test("is refused if both have data, until DATA_DIR confirms it", () => {
    for (const each of ["data", "volume"]) create(`${each}/${SEGMENT}`);
    const variables = { TSORACLE_STATE_DIR: at("volume") };
    expectRefusal(variables, [at("volume"), at("data"), "also contains data"]);
    expect(flagsOf({ ...variables, DATA_DIR: at("volume") })["--state-dir"]).toBe(at("volume"));
  });

  test("may be another path to it, or lie inside it", () => {
    create(`data/state/${SEGMENT}`);
    symlinkSync(at("data"), at("link"));
    for (const each of [at("link"), at("data/state"), at("link/state/")]) {
      expect(flagsOf({ TSORACLE_STATE_DIR: each })["--state-dir"]).toBe(each);
    }
  });

  test("does not hide the node that a single server has become", () => {
    create(`data/${SEGMENT}`);
    const moving = { ...POD, TSORACLE_MOVE_FROM: at("data"), TSORACLE_DATA_DIR: at("volume") };
    expect(flagsOf(moving)["--data-dir"]).toBe(at("volume"));
    expectRefusal({ ...POD, TSORACLE_MOVE_FROM: at("other") }, [at("other"), at("data")]);
    create("data/node/ENGINE");
    expectRefusal(moving, [at("volume"), at("data")]);
    for (const each of ["data", "data/node"]) {
      expect(flagsOf({ ...POD, TSORACLE_DATA_DIR: at(each) })).toMatchObject({
        "--data-dir": at("data/node"),
        "--move-from": at("data"),
      });
    }
  });

  test("must not have the state of another driver on PostgreSQL", () => {
    const variables = { DRIVER: "postgres", TSORACLE_STATE_DIR: at("volume") };
    expectRefusal(variables, [create(`volume/${SEGMENT}`)]);
  });
});

describe("a TLS setting", () => {
  const OWN = { TSORACLE_TLS_CERT: "/own.crt", TSORACLE_TLS_KEY: "/own.key" };
  const CA = { CLIENT_MTLS: "true", CLIENT_CA_FILE: "/ca.crt" };

  test.each<[Variables, string]>([
    [{ CLIENT_MTLS: "true" }, "CLIENT_MTLS"],
    [{ ...OWN, CLIENT_MTLS: "true" }, "CLIENT_CA_FILE"],
    [{ ...OWN, CLIENT_MTLS: "required" }, '"required"'],
    [{ ...OWN, ...CA, TSORACLE_TLS_CLIENT_CA: "/other.crt" }, "TSORACLE_TLS_CLIENT_CA"],
    [{ TSORACLE_CLIENT_TLS_CA: "/ca.crt" }, "TSORACLE_CLIENT_TLS_CA"],
    [{ TSORACLE_PEER_TLS_CA: "/ca.crt" }, "TSORACLE_PEER_TLS_CA"],
    [{ ...POD, ALLOW_INSECURE_PEER: "no" }, "ALLOW_INSECURE_PEER"],
  ])("is refused if it would not be enforced: %j", (variables, named) => {
    expectRefusal(variables, [named]);
  });

  test("is refused with a separate serve command, which would ignore it", () => {
    for (const variables of [{ TLS_DIR: "/tls" }, { CLIENT_MTLS: "True" }]) {
      expectRefusal(variables, ["do not apply"], ["serve", "file"]);
      expect(run(variables, ["status"]).args).toEqual(["status"]);
    }
    expect(run({ CLIENT_MTLS: "false" }, ["serve", "etcd"]).args).toEqual(["serve", "etcd"]);
  });

  test("is enforced in any spelling of true, and with any source of the certificate", () => {
    for (const CLIENT_MTLS of ["True", "TRUE", "1"]) {
      expect(flagsOf({ ...OWN, ...CA, CLIENT_MTLS })["--tls-client-ca"]).toBe("/ca.crt");
    }
  });

  test("is accepted if any command has it, or if Kubernetes sets it for a service", () => {
    const names = optionsOf(program).flatMap(({ envVar = "" }) =>
      /TLS|SSL/.test(envVar) ? envVar : [],
    );
    const variables = [...names, "TSORACLE_TLS_SERVICE_HOST"].map((name) => [name, "x"]);
    expect(run({ ...POD, ...Object.fromEntries(variables) })).toMatchObject({ status: 0 });
  });
});

test("the health check follows the addresses, wherever they are set", async () => {
  let status = 200;
  const server = createServer(({ url }, response) =>
    response.writeHead(url === "/readyz" ? status : 404).end(),
  ).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const open = `127.0.0.1:${port}`;
  const closed = `127.0.0.1:${(await reservePorts(1))[0]}`;
  symlinkSync(join(ENTRYPOINT, "../../../bin/tsoracle.js"), at("tsoracle"));
  const PATH = [directory, process.env["PATH"]].join(delimiter);
  const check = (variables: Variables, ...args: readonly string[]): Promise<number> =>
    promisify(execFile)(ENTRYPOINT, ["health-check", "tini", "--", "entrypoint.sh", ...args], {
      env: { PATH, METRICS_LISTEN: closed, ...variables },
    }).then(
      () => 0,
      ({ code }) => code,
    );
  const config = create("tsoracle.json", JSON.stringify({ "metrics-listen": open }));
  expect(await check({})).toBe(1);
  expect(await check({ METRICS_LISTEN: `0.0.0.0:${port}` })).toBe(0);
  expect(await check({ TSORACLE_METRICS_LISTEN: `[::]:${port}` })).toBe(0);
  expect(await check({}, "--config", config)).toBe(0);
  expect(await check({}, "--metrics-listen", open)).toBe(0);
  expect(await check({ TSORACLE_LISTEN: open }, "--no-metrics")).toBe(0);
  expect(await check({ TSORACLE_LISTEN: closed }, "--no-metrics")).toBe(1);
  status = 503;
  expect(await check({ METRICS_LISTEN: open })).toBe(1);
});

describe("an application", () => {
  const APP = { TSORACLE_APP: "/app/main.js" };

  test("runs as a single node without DRIVER, and never initialises a volume by itself", () => {
    const { args, stderr } = run({ ...APP, TSORACLE_ARCHIVE_DIR: "/archive" });
    expect(args.join(" ")).toMatch(/^serve paxos .*--data-dir \S+data$/);
    expect(args).not.toContain("--init");
    expect(stderr).toBe("");
  });

  test.each([
    ["512", "", "--max-old-space-size=256"],
    ["4096", "--enable-source-maps", "--max-old-space-size=3072 --enable-source-maps"],
  ])("gets a heap that fits %s MiB", (MEMORY_LIMIT_MIB, NODE_OPTIONS, expected) => {
    run({ ...POD, ...APP, MEMORY_LIMIT_MIB, NODE_OPTIONS });
    expect(readNodeOptions(directory)).toBe(expected);
  });

  test.each([
    [{ DRIVER: "file" }, "TSORACLE_APP needs DRIVER paxos"],
    [{ DRIVER: "postgres" }, "TSORACLE_APP needs DRIVER paxos"],
    [{ REPLICAS: "3" }, "DRIVER is missing"],
    [{ TSORACLE_APP: "" }, "TSORACLE_APP is empty"],
    [{ MEMORY_LIMIT_MIB: "1Gi" }, 'MEMORY_LIMIT_MIB is "1Gi"'],
    [{ MEMORY_LIMIT_MIB: "256" }, "at least 512 MiB"],
  ])("is refused with %j", (variables, message) => {
    expect(run({ ...APP, ...variables })).toMatchObject({
      status: 2,
      stderr: expect.stringContaining(message),
    });
  });
});
