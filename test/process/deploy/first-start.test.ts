/** Containers and pods without data, and the one command that initialises them. */
import { existsSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { createJournal } from "../../../src/lib/disk/journal.ts";
import { nodeDisk } from "../../../src/lib/disk/node-disk.ts";
import { frameOf } from "../../../src/oracle/drivers/file-ops.ts";
import { readFile } from "../../support/manual.ts";
import { PostgresServer } from "../../support/postgres/postgres-server.ts";
import { ENTRYPOINT, Pods } from "../../support/processes/pods.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { COMMAND, Processes } from "../../support/processes/server-process.ts";
import { isMissing } from "../../support/tools.ts";

type Variables = Readonly<Record<string, string>>;

const PACKAGE = new URL("../../../dist/app/index.js", import.meta.url).href;
const APPLICATION = `
import { defineApplication, defineMachine } from "${PACKAGE}";
const tickets = defineMachine({ state: {}, commands: { take: (_, __, tx) => tx.nextNumber("t") } });
export default defineApplication({ machines: { tickets } });`;

const processes = new Processes();
afterEach(() => processes.end());

async function startPostgres(): Promise<PostgresServer> {
  const server = await PostgresServer.start();
  onTestFinished(() => server.close());
  return server;
}

describe("a container", () => {
  let directory: string;
  let listen: string;
  let peer: string;
  beforeEach(async () => {
    directory = processes.directory();
    symlinkSync(COMMAND, at("tsoracle"));
    mkdirSync(at("data"));
    [listen = "", peer = ""] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`);
  });

  const at = (name: string): string => join(directory, name);

  function create(name: string, text: string): string {
    writeFileSync(at(name), text);
    return at(name);
  }

  function start(variables: Variables, ...args: readonly string[]) {
    const PATH = [directory, process.env["PATH"]].join(delimiter);
    const env = {
      PATH,
      DATA_DIR: at("data"),
      TSORACLE_LISTEN: listen,
      TSORACLE_NO_METRICS: "true",
      ...variables,
    };
    return processes.start(args, { program: ENTRYPOINT, cwd: at("data"), env });
  }

  async function expectFirstStart(variables: Variables, ...args: readonly string[]) {
    expect(await start(variables, ...args).ended).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/has no data.*docker run .* init/),
    });
    expect(readdirSync(at("data"))).toEqual([]);
    expect(await start(variables, "init", ...args).ended).toMatchObject({ code: 0 });
    const container = start(variables, ...args);
    await container.leading();
    const taken = await processes.run(["seq", "next", "orders", "--endpoints", listen]);
    expect(taken.stdout).toBe("0\n");
    await container.stop();
    expect((await start(variables, "init", ...args).ended).stderr).toContain("already");
  }

  test("of a single server exits until `init` has run", () => expectFirstStart({}));

  test("with a configuration file exits until `init` has run", async () => {
    const config = create("tsoracle.json", JSON.stringify({ "state-dir": at("other") }));
    await expectFirstStart({}, `--config=${config}`);
    expect(readdirSync(at("data"))).toEqual([]);
  });

  test("of an application exits until `init` has run", () =>
    expectFirstStart({}, "--app", create("app.mjs", APPLICATION)));

  test("of a cluster of one exits until `init` has run", () =>
    expectFirstStart({
      DRIVER: "paxos",
      REPLICAS: "1",
      STATEFULSET_NAME: "oracle",
      PEER_SERVICE: "oracle-peer",
      POD_NAMESPACE: "prod",
      POD_NAME: "oracle-0",
      TSORACLE_DATA_DIR: at("other"),
      TSORACLE_PEER_LISTEN: peer,
      TSORACLE_PEERS: `1=${peer}`,
      TSORACLE_TSO_PEERS: `1=${listen}`,
    }));

  test.skipIf(isMissing("postgres"))("on PostgreSQL exits until `init` has run", async () => {
    const { url, port } = await startPostgres();
    const config = JSON.stringify({ "postgres-url": url, "postgres-schema": "shop" });
    const variables = { DRIVER: "postgres", TSORACLE_STATE_DIR: at("other") };
    await expectFirstStart(variables, "--config", create("tsoracle.json", config));
    const parts = { PGHOST: "127.0.0.1", PGPORT: `${port}`, PGUSER: "postgres" };
    await expectFirstStart({ ...variables, ...parts });
    expect(existsSync(at("other"))).toBe(false);
  });

  test.each([
    ["a single server", () => []],
    ["an application", () => ["--app", create("app.mjs", APPLICATION)]],
  ])("of %s refuses an open port before it looks for data", async (_, createArguments) => {
    const open = { TSORACLE_LISTEN: listen.replace("127.0.0.1", "0.0.0.0") };
    const args = createArguments();
    expect(await start(open, ...args).ended).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("--allow-unauthenticated-calls"),
    });
    for (const waived of [
      start(open, ...args, "--allow-unauthenticated-calls"),
      start({ ...open, TSORACLE_ALLOW_UNAUTHENTICATED_CALLS: "true" }, ...args),
    ]) {
      expect((await waived.ended).stderr).toContain("has no data");
    }
    expect(readdirSync(at("data"))).toEqual([]);
  });

  test.each(["TSORACLE_TLS_CA", "TSORACLE_CLIENT_MTLS"])("refuses the unknown %s", async (name) => {
    expect(await start({ [name]: "true" }).ended).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(name),
    });
  });

  test("creates no default directory for the separate command `serve`", async () => {
    expect(await start({}, "serve", "file").ended).toMatchObject({ code: 2 });
    expect(await start({ REQUIRE_DATA: "true" }, "serve", "--init").ended).toMatchObject({
      code: 2,
    });
    expect(readdirSync(at("data"))).toEqual([]);
    await start({}, "serve", "--init").serving();
  });
});

describe.skipIf(isMissing("helm"))("a pod without data", () => {
  let pods: Pods;
  beforeEach(async () => {
    pods = await Pods.open();
  });
  afterEach(() => pods.end());

  const expectReadiness = (pod: number, pattern: RegExp) =>
    expect.poll(() => pods.readiness(pod)).toMatch(pattern);

  async function expectFirstStart(replicas: number, driver: string): Promise<void> {
    const ordinals = Array.from({ length: replicas }, (_, pod) => pod);
    const containers = ordinals.map((pod) => pods.start(pod, replicas, driver));
    for (const pod of ordinals) {
      await expectReadiness(pod, /^503.*has no data.*tsoracle init/);
      expect(await pods.liveness(pod)).toMatch(/^200/);
    }
    await pods.initialise(replicas, driver);
    for (const pod of ordinals) await expectReadiness(pod, /^200/);
    expect((await pods.exec(replicas, "seq", "next", "orders")).stdout).toBe("0\n");
    await containers[0]?.logged("no-data");
  }

  test.each([
    ["a single server", 1, "file"],
    ["a cluster of one", 1, "paxos"],
  ])("serves after the command of the notes: %s", (_, replicas, driver) =>
    expectFirstStart(replicas, driver),
  );

  test("serves after the command of the notes: an application", () => {
    pods.runExample();
    return expectFirstStart(1, "paxos");
  });

  test.skipIf(isMissing("postgres"))(
    "serves after the command of the notes: servers on PostgreSQL",
    async () => {
      pods.usePostgres((await startPostgres()).url);
      await expectFirstStart(2, "postgres");
    },
  );

  test("ends with 0 on SIGTERM, and leaves its volume untouched", async () => {
    const container = pods.start(0, 1, "file");
    await container.logged("no-data");
    const signalledAt = performance.now();
    expect(await container.stop()).toMatchObject({ code: 0 });
    // A start that ignores the signal is ended after 5 s.
    expect(performance.now() - signalledAt).toBeLessThan(5_000);
    expect(existsSync(pods.pathOfClaim("data-oracle-0"))).toBe(false);
  });

  test.each([
    ["after", true],
    ["before", false],
  ])(
    "outlasts a command that took the directory %s the pod's first attempt",
    async (_, isAfter) => {
      if (isAfter) await pods.start(0, 1, "file").logged("no-data");
      const place = { disk: nodeDisk, directory: pods.volumeOf(0), remedy: "" };
      const journal = await createJournal(place, frameOf({ opens: 0 }, []));
      if (!isAfter) await pods.start(0, 1, "file").logged("no-data");
      await expectReadiness(0, /^503.*TSO_LOCKED/).finally(() => journal.close());
      await expectReadiness(0, /^200/);
    },
  );

  test("names the wrong kind of `init`, and accepts the right one afterwards", async () => {
    await pods.start(0, 1, "file").logged("no-data");
    const volume = pods.pathOfClaim("data-oracle-0");
    await pods.exec(1, "init", "--cluster", "--data-dir", volume);
    await expectReadiness(0, /^503.*without --cluster/);
    rmSync(volume, { recursive: true });
    await pods.initialise(1, "file");
    await expectReadiness(0, /^200/);
  });

  test("that has waited for its peers can be initialised as a cluster of one", async () => {
    const first = pods.start(0, 3);
    await expectReadiness(0, /^503.*tsoracle init/);
    await first.stop();
    await expectFirstStart(1, "paxos");
  });
});

test("the systemd unit holds no permission, and is not restarted without data", async () => {
  const unit = readFile("deploy/systemd/tsoracle.service");
  const [, command = ""] = /^ExecStart=.* tsoracle (.*)$/m.exec(unit) ?? [];
  const cwd = processes.directory();
  const [client, peer] = (await reservePorts(2)).map((port) => `1=127.0.0.1:${port}`);
  writeFileSync(join(cwd, "tsoracle.json"), JSON.stringify({ peers: peer, "tso-peers": client }));
  const env = { TSORACLE_DATA_DIR: "data", TSORACLE_NODE_ID: "1" };
  const { code, stderr } = await processes.run(command.split(" "), { cwd, env });
  expect(stderr).toContain("tsoracle init --cluster");
  expect(unit).toContain(`\nRestartPreventExitStatus=${code}\n`);
});
