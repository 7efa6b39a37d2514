/** The container's entrypoint as a program, with the variables that a pod gets. */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { createToken } from "../../../src/server/access/rules.ts";
import { ENTRYPOINT, commandLine as runEntrypoint } from "../../support/processes/pods.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { COMMAND } from "../../support/processes/server-process.ts";
import { issue } from "../../support/wire/certificates.ts";

const POD = {
  REPLICAS: "3",
  STATEFULSET_NAME: "oracle",
  PEER_SERVICE: "oracle-peer",
  POD_NAMESPACE: "prod",
  POD_NAME: "oracle-1",
} as const;

let directory: string;
const started: ChildProcess[] = [];

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "tsoracle-container-"));
});

afterEach(() => {
  for (const each of started.splice(0)) each.kill("SIGKILL");
  rmSync(directory, { recursive: true });
});

/** Only what the image has on its path, and what the container is given. */
function environment(variables: Readonly<Record<string, string>>): NodeJS.ProcessEnv {
  const path = [directory, process.env["PATH"]].join(delimiter);
  return { PATH: path, DATA_DIR: join(directory, "data"), ...variables };
}

/** Initialises and starts the real command, and returns it with the address on which it serves. */
async function serve(variables: Readonly<Record<string, string>>, args: readonly string[]) {
  symlinkSync(COMMAND, join(directory, "tsoracle"));
  execFileSync(ENTRYPOINT, ["init"], { env: environment(variables) });
  const child = spawn(ENTRYPOINT, args, {
    env: environment(variables),
    stdio: ["ignore", "pipe", "inherit"],
  });
  started.push(child);
  for await (const line of createInterface(child.stdout)) {
    if (line.startsWith("serving on ")) return { child, address: line.slice(11) };
  }
  throw new Error("the server ended before it served");
}

const commandLine = (variables: Readonly<Record<string, string>>, args?: readonly string[]) =>
  runEntrypoint(directory, { DATA_DIR: join(directory, "data"), ...variables }, args);

/** The value after a flag. Of several, the last one counts. */
function optionIn(flag: string, args: readonly string[]): string | undefined {
  const at = args.lastIndexOf(flag);
  return at < 0 ? undefined : args[at + 1];
}

describe("a container", () => {
  test("passes TSORACLE_ACCESS and TSORACLE_HTTP_LISTEN to the server", async () => {
    const [port = 0] = await reservePorts(1);
    const { token, hash } = createToken();
    const access = join(directory, "access.json");
    writeFileSync(access, JSON.stringify({ app: { tokens: [hash], timestamps: true } }));
    const listen = `127.0.0.1:${port}`;
    await serve(
      {
        TSORACLE_ACCESS: access,
        TSORACLE_HTTP_LISTEN: listen,
        NO_METRICS: "true",
        LOG_LEVEL: "off",
      },
      ["--listen", "127.0.0.1:0"],
    );
    const post = async (headers: Record<string, string>): Promise<number> =>
      (await fetch(`http://${listen}/v1/timestamps`, { method: "POST", headers })).status;
    expect(await post({})).toBe(401);
    expect(await post({ authorization: `Bearer ${token}` })).toBe(200);
  });

  test("serves a node of a cluster of one", async () => {
    const [client = 0, peer = 0] = await reservePorts(2);
    const { child, address } = await serve(
      {
        ...POD,
        DRIVER: "openraft",
        REPLICAS: "1",
        POD_NAME: "oracle-0",
        ALLOW_INSECURE_PEER: "true",
        NO_METRICS: "true",
        LOG_LEVEL: "error",
      },
      ["--listen", `127.0.0.1:${client}`, "--peer-listen", `127.0.0.1:${peer}`],
    );
    expect(address).toBe(`127.0.0.1:${client}`);
    child.kill("SIGTERM");
    expect(await once(child, "exit")).toEqual([0, null]);
  });
});

describe("the entrypoint", () => {
  test("gives a node of a cluster its number, and the names of all", () => {
    const { status, args, stderr } = commandLine({ ...POD, DRIVER: "paxos", TSO_PORT: "7001" });
    expect({ status, stderr }).toEqual({ status: 0, stderr: "" });
    expect(args.slice(0, 2)).toEqual(["serve", "paxos"]);
    const names = [1, 2, 3].map((id) => [
      id,
      `oracle-${id - 1}.oracle-peer.prod.svc.cluster.local`,
    ]);
    const list = (port: number) => names.map(([id, name]) => `${id}=${name}:${port}`).join(",");
    expect(optionIn("--node-id", args)).toBe("2");
    expect(optionIn("--peers", args)).toBe(list(51001));
    expect(optionIn("--tso-peers", args)).toBe(list(7001));
    expect(optionIn("--peer-listen", args)).toBe("0.0.0.0:51001");
    expect(optionIn("--metrics-listen", args)).toBe("0.0.0.0:9551");
    const members = names.map(([, name]) => `${name}:51001`).join(",");
    expect(optionIn("--join", args)).toBe(members);
    expect(args).not.toContain("--init");
    expect(args).not.toContain("--allow-insecure-peer");
  });

  test("lets a pod beyond REPLICAS join with its own name alone", () => {
    const { args } = commandLine({ ...POD, DRIVER: "paxos", POD_NAME: "oracle-3" });
    const name = "oracle-3.oracle-peer.prod.svc.cluster.local";
    expect(optionIn("--join", args)?.split(",")).toHaveLength(3);
    expect(optionIn("--peer-advertise", args)).toBe(`${name}:51001`);
    expect(optionIn("--advertise", args)).toBe(`${name}:50551`);
    for (const flag of ["--node-id", "--peers", "--tso-peers"]) expect(args).not.toContain(flag);
  });

  test("begins a cluster with the data of a single node, and continues once that is deleted", () => {
    const data = join(directory, "data");
    const oldFile = join(data, "wal-0000000000000001.seg");
    mkdirSync(data);
    writeFileSync(oldFile, "");
    const alone = { ...POD, DRIVER: "paxos", REPLICAS: "1", POD_NAME: "oracle-0" };
    const { args } = commandLine(alone);
    expect(optionIn("--move-from", args)).toBe(data);
    expect(optionIn("--data-dir", args)).toBe(join(data, "node"));
    mkdirSync(join(data, "node"));
    rmSync(oldFile);
    expect(commandLine(alone).args).toEqual(args);
  });

  test("never initialises a cluster of one, nor takes a single server's data for an application's", () => {
    const alone = { ...POD, DRIVER: "paxos", REPLICAS: "1", POD_NAME: "oracle-0" };
    expect(commandLine(alone).args).not.toContain("--init");
    mkdirSync(join(directory, "data"));
    writeFileSync(join(directory, "data/wal-0000000000000001.seg"), "");
    expect(commandLine({ ...alone, TSORACLE_APP: "app.mjs" }).args).not.toContain("--move-from");
  });

  test("runs `init` unchanged if a separate command's location is given", () => {
    const args = ["init", "--state-dir", "/other"];
    expect(commandLine({ ...POD, DRIVER: "paxos" }, args).args).toEqual(args);
    expect(commandLine({ TSORACLE_ETCD_ENDPOINTS: "etcd:2379" }, ["init"]).args).toEqual(["init"]);
  });

  test("trusts a separate CA for clients on the client port only", () => {
    writeFileSync(join(directory, "tls.crt"), "");
    const nodeCa = join(directory, "ca.crt");
    const variables = {
      TLS_DIR: directory,
      CLIENT_CA_FILE: "/clients/ca.crt",
      CLIENT_MTLS: "true",
    };
    expect(optionIn("--tls-client-ca", commandLine(variables).args)).toBe("/clients/ca.crt");
    writeFileSync(nodeCa, "");
    const { args } = commandLine({ ...POD, DRIVER: "paxos", ...variables });
    expect(optionIn("--tls-client-ca", args)).toBe(`/clients/ca.crt,${nodeCa}`);
    expect(optionIn("--peer-tls-ca", args)).toBe(nodeCa);
    for (const missing of [{ CLIENT_MTLS: "" }, { TLS_DIR: "" }]) {
      expect(commandLine({ ...variables, ...missing })).toMatchObject({
        status: 2,
        stderr: expect.stringContaining("CLIENT_CA_FILE"),
      });
    }
  });

  test("refuses a CA for clients whose certificates could join the cluster", () => {
    const nodes = issue("nodes", { isCa: true });
    const clients = issue("clients", { isCa: true });
    const signed = issue("signed", { isCa: true, by: nodes });
    const CLIENT_CA_FILE = join(directory, "clients.crt");
    writeFileSync(join(directory, "tls.crt"), "");
    const start = (DRIVER: string, peerCas: string | Buffer, clientCas: string | Buffer) => {
      writeFileSync(join(directory, "ca.crt"), peerCas);
      writeFileSync(CLIENT_CA_FILE, clientCas);
      return commandLine({
        ...POD,
        DRIVER,
        TLS_DIR: directory,
        CLIENT_MTLS: "true",
        CLIENT_CA_FILE,
      });
    };
    for (const [peerCas, clientCas] of [
      [nodes.cert, nodes.cert],
      [nodes.cert, signed.cert],
      [signed.cert, signed.cert],
      [nodes.cert, `${clients.cert}\n${nodes.cert}`],
      [`${nodes.cert}\n${clients.cert}`, clients.cert],
    ] as const) {
      expect(start("paxos", peerCas, clientCas)).toMatchObject({
        status: 2,
        stderr: expect.stringContaining("clients could join the cluster"),
      });
    }
    expect(start("paxos", nodes.cert, clients.cert).status).toBe(0);
    expect(start("file", nodes.cert, nodes.cert).status).toBe(0);
  });

  test("uses one set of certificates for clients and nodes", () => {
    writeFileSync(join(directory, "tls.crt"), "");
    const variables = { ...POD, DRIVER: "paxos", TLS_DIR: directory, ALLOW_INSECURE_PEER: "true" };
    const { args } = commandLine({ ...variables, CLIENT_MTLS: "true" });
    for (const [flag, file] of [
      ["--tls-cert", "tls.crt"],
      ["--tls-key", "tls.key"],
      ["--tls-client-ca", "ca.crt"],
      ["--peer-tls-cert", "tls.crt"],
      ["--peer-tls-key", "tls.key"],
      ["--peer-tls-ca", "ca.crt"],
    ] as const) {
      expect(optionIn(flag, args)).toBe(join(directory, file));
    }
    expect(args).not.toContain("--allow-insecure-peer");
    expect(commandLine(variables).args).not.toContain("--tls-client-ca");
  });

  test("serves on all addresses of the container", () => {
    expect(optionIn("--listen", commandLine({ TSO_PORT: "7001" }).args)).toBe("0.0.0.0:7001");
  });

  test("adds options, and runs any other command", () => {
    const added = commandLine({ WINDOW_AHEAD: "1s" }, ["--window-ahead", "5s"]).args;
    expect(added.slice(0, 2)).toEqual(["serve", "file"]);
    expect(optionIn("--window-ahead", added)).toBe("5s");
    expect(commandLine({ DRIVER: "paxos" }, ["ts", "-n", "3"]).args).toEqual(["ts", "-n", "3"]);
    expect(commandLine({}, ["tsoracle", "ts"]).args).toEqual(["ts"]);
  });

  test.each([
    ["info,tsoracle_server=debug", "info"],
    ["trace", "debug"],
    ["off", "silent"],
    ["INFO", "info"],
    ["Warn,tsoracle_server=DEBUG", "warn"],
  ])("understands LOG_LEVEL %s", (filter, level) => {
    const { args, stderr } = commandLine({ LOG_LEVEL: filter });
    expect([optionIn("--log", args), stderr]).toEqual([level, ""]);
  });

  test.each(["tsoracle_server=debug", "verbose", 'a "quoted" one', ","])(
    "takes info for LOG_LEVEL %s, and says so",
    (filter) => {
      const { args, stderr } = commandLine({ LOG_LEVEL: filter });
      expect(optionIn("--log", args)).toBe("info");
      expect(JSON.parse(stderr)).toMatchObject({
        event: "container-variable",
        msg: expect.stringMatching(/^LOG_LEVEL .*info is used$/),
      });
    },
  );

  test("opens the port for administrators of a cluster, on the container's loopback", () => {
    const { args, stderr } = commandLine({ ...POD, DRIVER: "paxos", ADMIN_PORT: "51002" });
    expect([optionIn("--admin-listen", args), stderr]).toEqual(["127.0.0.1:51002", ""]);
  });

  test.each([
    ["a single server has no admin port", { ADMIN_PORT: "51002" }],
    ["it is not a number", { ...POD, DRIVER: "paxos", ADMIN_PORT: "tcp://10.0.0.1:80" }],
  ])("logs a setting that has no effect: %s", (reason, variables) => {
    const { status, args, stderr } = commandLine(variables);
    expect(args).not.toContain("--admin-listen");
    expect(status).toBe(0);
    expect(JSON.parse(stderr)).toMatchObject({
      level: "warn",
      event: "container-variable",
      msg: `ADMIN_PORT has no effect: ${reason}`,
    });
  });

  test.each([
    ["REPLICAS without DRIVER", { REPLICAS: "3" }, "DRIVER is missing"],
    ["a database without DRIVER", { TSORACLE_POSTGRES_URL: "postgres://db" }, "DRIVER is missing"],
    ["a DRIVER with control codes", { DRIVER: "file\r\u009b" }, 'DRIVER is "file\\u000d\\u009b"'],
    ["an unknown DRIVER", { DRIVER: "etcd" }, 'DRIVER is "etcd"'],
    ["a cluster without names", { DRIVER: "paxos", REPLICAS: "3" }, "STATEFULSET_NAME is missing"],
    ["a host without a number", { ...POD, DRIVER: "paxos", POD_NAME: "web" }, 'name is "web"'],
    [
      "a second pod of a cluster of one",
      { ...POD, DRIVER: "paxos", REPLICAS: "1" },
      "REPLICAS is 1, so oracle-1 has no cluster to join",
    ],
    ["a Secret that is not there", { TLS_DIR: "/nowhere" }, "/nowhere/tls.crt cannot be read"],
  ])("refuses %s", (_, variables, message) => {
    const { status, stderr } = commandLine(variables);
    expect({ status, stderr }).toEqual({ status: 2, stderr: expect.stringContaining(message) });
  });

  test("serves from PostgreSQL, unless the volume has the state of another driver", () => {
    const { args } = commandLine({ DRIVER: "postgres" }, ["--advertise", "oracle-a:50551"]);
    expect(args.slice(0, 2)).toEqual(["serve", "postgres"]);
    expect(optionIn("--advertise", args)).toBe("oracle-a:50551");

    mkdirSync(join(directory, "data"));
    writeFileSync(join(directory, "data/ENGINE"), "");
    const { status, stderr } = commandLine({ DRIVER: "postgres" });
    expect([status, stderr]).toEqual([2, expect.stringContaining("belongs to another driver")]);
    expect(commandLine({ DRIVER: "postgres", PGHOST: "db" }, ["init"]).status).toBe(2);
  });

  test("refuses the volume of another program", () => {
    mkdirSync(join(directory, "data/raft"), { recursive: true });
    const { status, stderr } = commandLine({ ...POD, DRIVER: "openraft" });
    expect(status).toBe(2);
    expect(stderr).toContain("contains the data of a Rust tsoracle cluster");
  });
});
