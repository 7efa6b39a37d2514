/** `tsoracle admin` with certificates from the peer CA, against nodes that have access rules. */
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { startNode } from "../../../../src/app/index.ts";
import { type LogFields, silentLogger } from "../../../../src/lib/base/logger.ts";
import { runInProcess } from "../../../support/in-process.ts";
import { type Holder, pathsOf, peerFlagsOf, tlsOf } from "../../../support/member-certificates.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { logLines, Processes } from "../../../support/processes/server-process.ts";
import { until } from "../../../support/until.ts";

const processes = new Processes();
afterEach(() => processes.end());

const usersWith = (administrator: Holder) => ({
  operator: { certificates: ["operator.example"], admin: administrator === "operator" },
  shop: { certificates: ["shop.example"], take: ["shop/"], admin: administrator === "shop" },
});

function writeAccess(path: string, administrator: Holder): void {
  writeFileSync(`${path}.new`, JSON.stringify(usersWith(administrator)));
  renameSync(`${path}.new`, path);
}

const reserve = async (count: number): Promise<readonly string[]> =>
  (await reservePorts(count)).map((port) => `127.0.0.1:${port}`);

function admin(holder: Holder, endpoint: string, ...args: readonly string[]) {
  const { cert, key, ca } = pathsOf(holder);
  return runInProcess([
    ...["admin", ...args, "--endpoints", endpoint, "--timeout", "60s"],
    ...["--client-tls-cert", cert, "--client-tls-key", key, "--client-tls-ca", ca],
    ...(args[0] === "members" ? [] : peerFlagsOf(holder)),
  ]);
}

async function listMembers(endpoint: string): Promise<readonly number[] | undefined> {
  const { code, stdout } = await admin("shop", endpoint, "members", "--json");
  return code === 0 ? JSON.parse(stdout).members.map(({ id }: { id: number }) => id) : undefined;
}

function serve(access: string, ...args: readonly string[]) {
  const { cert, key, ca } = pathsOf("node");
  return processes.start([
    ...["serve", "paxos", "--data-dir", join(processes.directory(), "data"), "--access", access],
    ...["--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca, ...args],
  ]);
}

const alone = (peer: string, endpoint: string): readonly string[] =>
  `--init --node-id 1 --peers 1=${peer} --tso-peers 1=${endpoint}`.split(" ");

test("an application cannot remove a node until the access file makes it an administrator", async () => {
  const access = join(processes.directory(), "access.json");
  writeAccess(access, "operator");
  const [peer = "", endpoint = "", peer2 = "", endpoint2 = ""] = await reserve(4);
  const leader = serve(access, ...alone(peer, endpoint), ...peerFlagsOf("node"));
  serve(
    access,
    "--join",
    peer,
    "--peer-listen",
    peer2,
    "--listen",
    endpoint2,
    ...peerFlagsOf("node"),
  );
  await leader.serving();
  await until("node 2 has joined", async () => (await listMembers(endpoint))?.[1], 100);

  const refused = await admin("shop", endpoint, "remove", "2");
  expect(refused.code).toBe(3);
  for (const part of ["shop.example", '"admin": true', "--peer-tls-cert"]) {
    expect(refused.stderr).toContain(part);
  }
  expect(await listMembers(endpoint)).toEqual([1, 2]);

  writeAccess(access, "shop");
  leader.signal("SIGHUP");
  const isRemoved = async () => (await admin("shop", endpoint, "remove", "2")).code === 0;
  await until("the new rules apply", async () => (await isRemoved()) || undefined, 100);
  expect(await listMembers(endpoint)).toEqual([1]);
  expect((await admin("operator", endpoint, "remove", "2")).code).toBe(3);
  const events = logLines(leader.stderr).map(({ event }) => event);
  expect(events).toContain("member-change-denied");
  expect(events).not.toContain("peer-port-unprotected");
});

test.each([
  ["without peer TLS", []],
  ["with optional peer TLS", [...peerFlagsOf("node"), "--peer-tls-optional"]],
])("a node with --access %s warns that its peer port is not protected", async (_, flags) => {
  const access = join(processes.directory(), "access.json");
  writeAccess(access, "operator");
  const [peer = "", endpoint = ""] = await reserve(2);
  const node = serve(access, ...alone(peer, endpoint), ...flags);
  await node.until("it has warned", () =>
    logLines(node.stderr).find(({ event }) => event === "peer-port-unprotected"),
  );
});

test("startNode applies its access rules to the peer port", async () => {
  const [peer = "", listen = ""] = await reserve(2);
  const { cert, key, ca } = tlsOf("node");
  const tls = { cert: Buffer.from(cert), key: Buffer.from(key), clientCa: Buffer.from(ca) };
  await using node = await startNode({
    directory: processes.directory(),
    machines: {},
    id: 1,
    peers: `1=${peer}`,
    init: true,
    peerTls: tlsOf("node"),
    oracle: { listen, tls },
    logger: silentLogger,
    access: usersWith("operator"),
  });
  await until("it leads", () => node.status().leader);
  // Promoting a voter succeeds without a change.
  expect((await admin("shop", listen, "promote", "1")).stderr).toContain("may not change");
  expect((await admin("operator", listen, "promote", "1")).code).toBe(0);
});

test("startNode with access rules but without peer TLS warns", async () => {
  const [peer] = await reserve(1);
  const warnings: LogFields[] = [];
  await using _ = await startNode({
    directory: processes.directory(),
    machines: {},
    id: 1,
    peers: `1=${peer}`,
    init: true,
    logger: { ...silentLogger, warn: (fields) => warnings.push(fields) },
    access: usersWith("operator"),
  });
  expect(warnings).toContainEqual({ event: "peer-port-unprotected" });
});
