/** `serve paxos --admin-listen`, called by a client that is made from the .proto file alone. */
import { existsSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import {
  credentials,
  makeGenericClientConstructor,
  type ServiceDefinition,
  type ServiceError,
  status,
} from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import { afterAll, describe, expect, test } from "vitest";
import { FORMATS } from "../../../../src/lib/base/member-formats.ts";
import {
  NODES,
  type NodeNumber,
  OracleCluster,
} from "../../../support/processes/oracle-cluster.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes, type Running } from "../../../support/processes/server-process.ts";
import { until } from "../../../support/until.ts";
import {
  ADMIN,
  ADMIN_ANYWHERE,
  type AdminAnswer,
  AdminClient,
  adminAddress,
} from "../../../support/wire/admin-client.ts";

const REFLECTION = "grpc.reflection.v1.ServerReflection";
const loaded = loadSync("grpc/reflection/v1/reflection.proto", {
  includeDirs: [fileURLToPath(new URL("../../../../proto", import.meta.url))],
  keepCase: true,
});

const processes = new Processes();
const clients: { close(): void }[] = [];
let cluster: OracleCluster | undefined;
afterAll(async () => {
  for (const client of clients) client.close();
  await cluster?.end();
  await processes.end();
});

function clientOf(address: string): AdminClient {
  const client = new AdminClient(address);
  clients.push(client);
  return client;
}

/** The services that the port describes, or the status with which it refuses to. */
function describedBy(address: string): Promise<readonly string[] | number> {
  const Reflection = makeGenericClientConstructor(loaded[REFLECTION] as ServiceDefinition, "R");
  const client = new Reflection(address, credentials.createInsecure());
  clients.push(client);
  return new Promise((resolve) => {
    const stream = client["ServerReflectionInfo"]?.();
    stream.on("data", ({ list_services_response: list }: { list_services_response: Services }) =>
      resolve(list.service.map(({ name }) => name)),
    );
    stream.on("error", ({ code }: ServiceError) => resolve(code));
    stream.write({ list_services: "" });
    stream.end();
  });
}
interface Services {
  readonly service: readonly { readonly name: string }[];
}

test("all methods answer on every node of a cluster, also while one is down", async () => {
  const nodes = await OracleCluster.start({ args: ADMIN_ANYWHERE });
  cluster = nodes;
  await nodes.waitForCatchUp();
  const leader = String(await until("a node serves", () => nodes.leader()));
  const ask = async (node: NodeNumber): Promise<AdminClient> =>
    clientOf(await adminAddress(nodes.process(node)));
  const entryOf = (node: NodeNumber): AdminAnswer => ({
    id: String(node),
    role: "MEMBER_ROLE_VOTER",
    raft_addr: nodes.links.address(node),
    service_endpoint: nodes.endpoints[node - 1],
    admin_endpoint: "",
  });
  const reads = {
    reachable: true,
    min_readable_version: 1,
    max_readable_version: Math.max(...FORMATS),
    active_write_version: Math.max(...FORMATS),
    unreachable_detail: "",
  };
  const unsupported = (message: string): AdminAnswer => ({
    ok: false,
    error: "ADMIN_ERROR_KIND_UNSUPPORTED",
    leader_admin_endpoint: "",
    message: expect.stringContaining(message),
  });
  const endpoints = `--endpoints ${nodes.endpoints.join(",")}\``;
  for (const node of NODES) {
    const admin = await ask(node);
    expect(await admin.call("ListMembers")).toEqual({
      members: NODES.map(entryOf),
      has_leader: true,
      leader,
    });
    // a follower may still be connecting to the other one
    await expect
      .poll(() => admin.call("ReportCapabilities"), { message: `according to node ${node}` })
      .toEqual({
        members: NODES.map((each) => ({ ...entryOf(each), ...reads })),
        has_leader: true,
        leader,
      });
    expect(await admin.call("AddLearner", { id: 4, raft_addr: "127.0.0.1:1" })).toEqual(
      unsupported("`tsoracle serve paxos --join "),
    );
    expect(await admin.call("Promote", { id: 4 })).toEqual(
      unsupported(`admin promote 4 ${endpoints}`),
    );
    expect(await admin.call("RemoveNode", { id: 3 })).toEqual(
      unsupported(`admin remove 3 ${endpoints}`),
    );
    expect(await admin.call("ActivateFormat", { target: 2 })).toEqual(
      unsupported(`admin capabilities ${endpoints}`),
    );
  }

  nodes.signal(3, "SIGKILL");
  await nodes.ended(3);
  const admin = await ask(1);
  await expect
    .poll(async () => (await admin.call("ReportCapabilities"))["members"])
    .toEqual([
      { ...entryOf(1), ...reads },
      { ...entryOf(2), ...reads },
      {
        ...entryOf(3),
        reachable: false,
        min_readable_version: 0,
        max_readable_version: 0,
        active_write_version: 0,
        unreachable_detail: expect.stringMatching(/node 3/),
      },
    ]);
});

describe("a node alone", () => {
  const start = async (
    args: readonly string[],
  ): Promise<{ readonly running: Running; readonly directory: string }> => {
    const [peer, client] = await reservePorts(2);
    const directory = join(processes.directory(), "data");
    const own = ["--peers", `1=127.0.0.1:${peer}`, "--tso-peers", `1=127.0.0.1:${client}`];
    const running = processes.start([
      ...["serve", "paxos", "--node-id", "1", "--init", "--data-dir", directory],
      ...own,
      ...args,
    ]);
    return { running, directory };
  };

  test("names commands that make the change when they are run", async () => {
    const { running } = await start(ADMIN_ANYWHERE);
    await running.leading();
    const admin = clientOf(await adminAddress(running));
    const command = async (method: string, request: object): Promise<readonly string[]> => {
      const { message } = await admin.call(method, request);
      return /`tsoracle (.*)`/.exec(String(message))?.[1]?.split(" ") ?? [];
    };
    const roles = async (): Promise<readonly unknown[]> => {
      const { members } = await admin.call("ListMembers");
      return (members as readonly AdminAnswer[]).map((each) => [
        each["id"],
        each["role"],
        each["service_endpoint"],
      ]);
    };
    const [[, , endpoint] = []] = (await roles()) as readonly string[][];
    const [raftAddr, service] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`);
    const addresses = { raft_addr: raftAddr, service_endpoint: service };
    const joins = (await command("AddLearner", { id: 2, ...addresses })).map((each) =>
      each === "DIR" ? join(processes.directory(), "data") : each,
    );
    processes.start(joins);
    const first = ["1", "MEMBER_ROLE_VOTER", endpoint];
    await expect.poll(roles).toEqual([first, ["2", "MEMBER_ROLE_LEARNER", service]]);
    await expect
      .poll(async () => (await admin.call("ReportCapabilities"))["members"])
      .toMatchObject([{ reachable: true }, { reachable: true, role: "MEMBER_ROLE_LEARNER" }]);

    const run = async (args: readonly string[]): Promise<void> => {
      expect(await processes.run(args)).toMatchObject({ code: 0, stderr: "" });
    };
    await run(await command("Promote", { id: 2 }));
    expect(await roles()).toEqual([first, ["2", "MEMBER_ROLE_VOTER", service]]);
    await run(await command("ActivateFormat", { target: 2 }));
    await run(await command("RemoveNode", { id: 2 }));
    await expect.poll(roles).toEqual([first]);
  });

  test("describes each port by itself, and refuses requests beyond 64 KiB", async () => {
    const { running } = await start(ADMIN_ANYWHERE);
    const [address, serving] = await Promise.all([adminAddress(running), running.serving()]);
    expect(await describedBy(address)).toEqual([
      REFLECTION,
      REFLECTION.replace("v1", "v1alpha"),
      ADMIN,
    ]);
    expect(await describedBy(serving)).not.toContain(ADMIN);
    const admin = clientOf(address);
    const request = (length: number): object => ({ raft_addr: "a".repeat(length) });
    expect(await admin.call("AddLearner", request(65_532))).toMatchObject({ ok: false });
    expect(await admin.call("AddLearner", request(65_533))).toEqual({
      code: status.RESOURCE_EXHAUSTED,
      details: expect.stringMatching(
        /^message larger than max: 65537 octets, where 65536 are allowed$/,
      ),
    });
    expect(await clientOf(serving).call("ListMembers")).toMatchObject({
      code: status.UNIMPLEMENTED,
    });
    const members = ["admin", "members", "--endpoint"];
    expect(await processes.run([...members, `http://${address}`])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("Specify the client port"),
    });
    expect(await processes.run([...members, `http://${serving}`])).toMatchObject({ code: 0 });
    expect(await running.stop()).toMatchObject({ code: 0 });
  });

  test("has no such port unless it is asked for, and describes none with --no-reflection", async () => {
    const plain = await start([]);
    const silent = await start([...ADMIN_ANYWHERE, "--no-reflection"]);
    await plain.running.serving();
    expect(plain.running.stderr).not.toContain("tsoracle.admin.v1");
    const address = await adminAddress(silent.running);
    expect(await describedBy(address)).toBe(status.UNIMPLEMENTED);
  });

  test("does not start beyond loopback without the waiver", async () => {
    const { running, directory } = await start(["--admin-listen", "admin.invalid:1"]);
    const { stderr } = await running.ended;
    expect(stderr).toMatch(/admin\.invalid:1 .*--allow-unauthenticated-calls/);
    expect(existsSync(directory)).toBe(false);
  });

  test("does not start, and makes no directory, where the address is taken", async () => {
    const other = createServer().listen(0, "127.0.0.1");
    await new Promise((resolve) => other.once("listening", resolve));
    const address = `127.0.0.1:${(other.address() as { readonly port: number }).port}`;
    const { running, directory } = await start(["--admin-listen", address]);
    const { code, stderr } = await running.ended;
    other.close();
    expect(code).toBe(1);
    expect(stderr).toContain(`--admin-listen: cannot listen on ${address}: listen EADDRINUSE`);
    expect(existsSync(directory)).toBe(false);
  });
});
