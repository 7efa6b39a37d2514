/** Certificates on real connections: trust anchors, renewals, explanations and expiry. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Registry } from "@prometheus-io/client";
import { expect, onTestFinished, test, vi } from "vitest";
import { etcdStore } from "../../../../src/backends/stores/etcd/index.ts";
import { readTls } from "../../../../src/cli/options/tls.ts";
import { OracleClient } from "../../../../src/client/index.ts";
import { memoryDriver } from "../../../../src/index.ts";
import { type Logger, silentLogger } from "../../../../src/lib/base/logger.ts";
import { createChannel } from "../../../../src/lib/grpc/create-channel.ts";
import { listExpiries } from "../../../../src/lib/net/expiry.ts";
import { reloadCertificates } from "../../../../src/lib/net/renewal.ts";
import { type ClientTls, clientSecurity } from "../../../../src/lib/net/tls.ts";
import { grpcTransport } from "../../../../src/paxos/transport/grpc.ts";
import { registerMetrics, serveMonitoring } from "../../../../src/server/monitoring/index.ts";
import { OracleServer, type TlsOptions } from "../../../../src/server/server.ts";
import { toUtf16 } from "../../../support/encodings.ts";
import { runInProcess } from "../../../support/in-process.ts";
import { until } from "../../../support/until.ts";
import { bundle, issue, pair } from "../../../support/wire/certificates.ts";
import { identityOf, ReceivedLog } from "../../../support/wire/peer-raw.ts";

const root = issue("root", { isCa: true });
const middle = issue("middle", { by: root, isCa: true });
const sibling = issue("sibling", { by: root, isCa: true });
const stranger = issue("stranger", { isCa: true });
const node = pair(issue("node", { by: middle }), middle);
const MUTUAL = { ...node, clientCa: root.cert };
const TRUST = { ca: root.cert };

async function start(tls: TlsOptions | undefined) {
  const lines: string[] = [];
  const record: Logger["warn"] = ({ event }, message) => void lines.push(`${event}: ${message}`);
  const logger = { ...silentLogger, info: record, warn: record };
  const driver = memoryDriver();
  const server = await OracleServer.start({
    driver,
    listen: "127.0.0.1:0",
    httpListen: "127.0.0.1:0",
    tls,
    logger,
  });
  onTestFinished(async () => {
    await server.close({ graceMs: 0 });
    await driver.close();
  });
  const logged = (event: string): Promise<string> =>
    until(event, () => lines.find((line) => line.startsWith(`${event}:`)));
  return { server, address: server.address ?? "", logger, lines, logged };
}

/** Opens one connection, and returns "ready" or the reason why it failed. */
async function attempt(address: string, tls: ClientTls | undefined): Promise<string> {
  const limits = { connectTimeoutMs: 60_000, keepaliveMs: 60_000, idleMs: 60_000 };
  const channel = createChannel(address, tls && (() => clientSecurity(tls)), limits);
  const result = await new Promise<string>((resolve) =>
    channel.connect((end) => resolve(end.type === "ready" ? "ready" : `${end.details}`)),
  );
  channel.destroy();
  return result;
}

function createFiles(): (name: string, contents: Uint8Array) => string {
  const folder = mkdtempSync(join(tmpdir(), "certificates-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return (name, contents) => {
    writeFileSync(join(folder, name), contents);
    return join(folder, name);
  };
}

test("an intermediate CA is a trust anchor for its own certificates only, also after a renewal", async () => {
  const tls = { ...node, clientCa: middle.cert };
  const { server, address } = await start(tls);
  const cousin = { ...pair(issue("cousin", { by: sibling }), sibling, root), ...TRUST };
  for (const _ of ["at the start", "renewed"]) {
    const client = OracleClient.connect([address], { tls: { ...node, ca: middle.cert } });
    await expect(client.getTs().finally(() => client.close())).resolves.toBeDefined();
    expect(await attempt(address, cousin)).not.toBe("ready");
    expect(await attempt(address, { ...node, ca: sibling.cert })).toContain("trusted CA");
    server.renewTls(tls);
  }
});

test("the HTTP port trusts an intermediate CA, and explains a refused certificate", async () => {
  const { server, logged } = await start({ ...node, clientCa: middle.cert });
  const ask = (client: { cert: Buffer; key: Buffer }): Promise<string> =>
    new Promise((resolve) =>
      request(`https://${server.httpAddress}/v1/frontier`, { ...TRUST, ...client, agent: false })
        .on("response", (response) => response.resume().on("end", () => resolve("answered")))
        .on("error", () => resolve("refused"))
        .end(),
    );
  expect(await ask(node)).toBe("answered");
  expect(await ask(pair(issue("a", { by: middle, days: [-9, -1] })))).toBe("refused");
  expect(await logged("tls-handshake-failed")).toMatch(/127\.0\.0\.1.*has expired/);
});

test("peers trust an intermediate CA, refuse a renewal from another, and report their expiry", async () => {
  const tls = { ...node, ca: middle.cert };
  const open = grpcTransport({ listen: "127.0.0.1:0", tls });
  const other = grpcTransport({ listen: "127.0.0.1:0", tls });
  const one = await open(identityOf(1), new ReceivedLog());
  const two = await other(identityOf(2), new ReceivedLog());
  try {
    const foreign = pair(issue("foreign", { by: stranger }));
    expect(() => open.renewTls({ ...tls, ...foreign })).toThrow(/--peer-tls-ca/);
    open.renewTls(tls);
    const peers = new Map([
      [identityOf(1).node, one.address],
      [identityOf(2).node, two.address],
    ]);
    for (const each of [one, two]) each.setPeers(peers);
    await until(
      "both are connected",
      () => [one, two].every((each) => each.links()[0]?.open.length === 3) || undefined,
    );
    expect(
      listExpiries()
        .map(({ use }) => use)
        .sort(),
    ).toEqual(["peer", "peer-ca"]);
  } finally {
    await Promise.all([one.close(), two.close()]);
  }
  expect(listExpiries()).toEqual([]);
});

test.each<[string, TlsOptions | undefined, ClientTls | undefined, RegExp, RegExp]>([
  [
    "an expired client certificate",
    MUTUAL,
    { ...TRUST, ...pair(issue("a", { by: root, days: [-9, -1] })) },
    /--client-tls-cert.*has expired/,
    /has expired.*--tls-client-ca/,
  ],
  [
    "no client certificate",
    MUTUAL,
    TRUST,
    /certificate required.*--client-tls-cert/,
    /no certificate.*--tls-client-ca/,
  ],
  [
    "no clientAuth",
    MUTUAL,
    { ...TRUST, ...pair(issue("a", { by: root, usage: "serverAuth" })) },
    /--client-tls-cert.*clientAuth/,
    /needs clientAuth/,
  ],
  [
    "a client of an unknown CA",
    MUTUAL,
    { ...TRUST, ...pair(issue("a", { by: stranger })) },
    /not trust the CA of .*--client-tls-cert/,
    /trusted CA.*--tls-client-ca/,
  ],
  [
    "a client without TLS",
    node,
    undefined,
    /TLS.*--client-tls-ca/,
    /does not speak TLS.*--tls-cert/,
  ],
  [
    "a server without TLS",
    undefined,
    TRUST,
    /does not speak TLS.*--tls-cert/,
    /speaks TLS.*--tls-cert/,
  ],
  [
    "a server of an unknown CA",
    node,
    { ca: stranger.cert },
    /trusted CA.*--client-tls-ca/,
    /not trust the CA of .*--tls-cert/,
  ],
  [
    "a wrong host name",
    pair(issue("a", { by: root, host: "a.example" })),
    TRUST,
    /another name.*--tls-cert/,
    /--tls-cert.*host name/,
  ],
])("%s is explained on both sides", async (_, serverTls, clientTls, atClient, atServer) => {
  const { address, logged } = await start(serverTls);
  expect.soft(await attempt(address, clientTls)).toMatch(atClient);
  const line = await logged("tls-handshake-failed");
  expect(line).toMatch(atServer);
  expect(line).toContain("127.0.0.1");
});

test("a TCP probe is not logged", async () => {
  const { server, address, lines, logged } = await start(node);
  const probe = connect(Number(address.split(":")[1]), "127.0.0.1");
  await once(probe.resume().end(), "close");
  await until("it has closed", () => server.readings().connections === 0 || undefined);
  await attempt(address, undefined);
  expect(await logged("tls-handshake-failed")).toContain("does not speak TLS");
  expect(lines.filter((line) => line.startsWith("tls-"))).toHaveLength(1);
});

test("a server starts with an expired certificate, and warns", async () => {
  const { logged } = await start(pair(issue("a", { by: root, days: [-9, -1] })));
  expect(await logged("certificate-unusable")).toMatch(/--tls-cert.*has expired/);
});

test("a renewal that is not valid yet is refused, and used once it is valid", async () => {
  const write = createFiles();
  const flags = {
    tlsCert: write("cert", node.cert),
    tlsKey: write("key", node.key),
    tlsClientCa: `${write("a", stranger.cert.subarray(0, -1))},${write("b", middle.cert)}`,
  };
  const files = await readTls(flags);
  if (files === undefined) throw new Error("TLS is enabled");
  const { server, address, logger, logged } = await start(files.tls);
  onTestFinished(files.reloadOnChange(server, logger));
  const next = issue("next", { by: root, days: [1, 2] });
  write("cert", next.cert);
  write("key", next.key);
  await reloadCertificates(logger);
  await logged("tls-renewal-failed");
  const registry = new Registry();
  onTestFinished(registerMetrics({ server, registry }));
  expect(await registry.metrics()).toContain('tsoracle_reload_failed{files="tls"} 1');
  for (const client of [node, pair(issue("a", { by: stranger }))]) {
    expect(await attempt(address, { ...TRUST, ...client })).toBe("ready");
  }

  vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 1.5 * 86_400_000 });
  await reloadCertificates(logger).finally(() => vi.useRealTimers());
  await logged("tls-renewed");
  expect(await registry.metrics()).toContain('tsoracle_reload_failed{files="tls"} 0');
  expect(server.readings().certificates?.[0]).toMatchObject({
    use: "server",
    subject: '"CN=next"',
  });
  // The TLS library has kept the real time.
  expect(await attempt(address, { ...TRUST, ...node })).toContain("not valid yet");
});

test("a CA that expires soon is a metric, a finding of status and a warning on the page", async () => {
  const ending = issue("ending", { isCa: true, days: [-300, 3] });
  const { server, address } = await start({ ...node, clientCa: bundle(root, ending) });
  for await (const state of server.states()) if (state.type === "serving") break;

  const registry = new Registry();
  onTestFinished(registerMetrics({ server, registry }));
  const [, seconds] =
    /_expiry_timestamp_seconds\{use="client-ca"\} (\d+)/.exec(await registry.metrics()) ?? [];
  expect((Number(seconds) - Date.now() / 1000) / 86_400).toBeCloseTo(3, 1);

  const write = createFiles();
  const { stdout } = await runInProcess([
    ...[
      "status",
      "--endpoints",
      address,
      "--timeout",
      "60s",
      "--client-tls-ca",
      write("ca", toUtf16(root.cert)),
    ],
    ...["--client-tls-cert", write("cert", node.cert), "--client-tls-key", write("key", node.key)],
  ]);
  expect(stdout).toMatch(/^degraded.*"CN=ending" expires.*--tls-client-ca/s);

  const port = await serveMonitoring({ server, listen: "127.0.0.1:0" });
  onTestFinished(() => port.close());
  expect(await (await fetch(`http://${port.address}/status.json`)).json()).toMatchObject({
    warnings: expect.arrayContaining([
      expect.objectContaining({ problem: expect.stringContaining("CN=ending") }),
    ]),
    details: { certificate: { use: "client-ca" } },
  });
});

test("the certificates for etcd are reported while the store is open", async () => {
  const { address } = await start(undefined);
  const store = etcdStore({ endpoints: [address], advertise: address, tls: { ...node, ...TRUST } });
  try {
    await until("they are recorded", () => listExpiries()[0]);
    expect(
      listExpiries()
        .map(({ use }) => use)
        .sort(),
    ).toEqual(["etcd", "etcd-ca"]);
  } finally {
    await store.close();
  }
  expect(listExpiries()).toEqual([]);
});
