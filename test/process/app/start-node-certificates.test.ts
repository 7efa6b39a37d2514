/** `startNode` with certificates as files, on real ports. */

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { connect } from "node:tls";
import { afterEach, expect, test } from "vitest";
import { type AppNode, type NodeOptions, startNode } from "../../../src/app/index.ts";
import { OracleClient } from "../../../src/client/index.ts";
import { type Logger, silentLogger } from "../../../src/lib/base/logger.ts";
import { reloadCertificates } from "../../../src/lib/net/renewal.ts";
import { listReloads } from "../../../src/lib/net/watched-files.ts";
import { v1 } from "../../support/ledger-releases.ts";
import { reservePort, reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";
import { type Issued, issue, pair } from "../../support/wire/certificates.ts";

const oldCa = issue("old CA", { isCa: true });
const newCa = issue("new CA", { isCa: true });
const old = issue("old", { by: oldCa });
const renewed = issue("renewed", { by: newCa });
const listen = "127.0.0.1:0";

const processes = new Processes();
const nodes: Pick<AppNode, "close">[] = [];
afterEach(async () => {
  await Promise.allSettled(nodes.splice(0).map((node) => node.close()));
  await processes.end();
});

test("every port uses renewed files without a signal, so a restarted peer can rejoin", async () => {
  const { peerTls, tls, write } = createFiles();
  const { logger, count } = createLogger();
  const handlers = process.listenerCount("SIGHUP");
  const watches = listReloads();
  const ports = await reservePorts(2);
  const peers = ports.map((port, at) => ({ id: at + 1, address: `127.0.0.1:${port}` }));
  const oracle = { listen, httpListen: listen, tls };
  const first = await start({ id: 1, peers, peerTls, oracle, logger });
  const options = { id: 2, peers, peerTls, directory: processes.directory() };
  const second = await start(options);
  expect(await first.machines.ledger.issue({ id: 1 })).toBe(1n);
  const addresses = [peers[0]?.address, first.server.address, first.server.httpAddress];
  for (const address of addresses) expect(await readName(address, oldCa)).toBe("old");

  write(renewed, newCa);
  await until("both sets are renewed", () => count("tls-renewed") && count("peer-tls-renewed"));
  for (const address of addresses) expect(await readName(address, newCa)).toBe("renewed");
  expect(first.server.readings().certificates).toContainEqual(
    expect.objectContaining({ use: "client-ca", subject: '"CN=new CA"' }),
  );
  await second.close();
  const restarted = await start({ ...options, init: false });
  expect(await restarted.machines.ledger.issue({ id: 2 })).toBe(2n);

  expect(process.listenerCount("SIGHUP")).toBe(handlers);
  await Promise.all([first.close(), restarted.close()]);
  expect(listReloads()).toEqual(watches);
});

test("a node keeps its certificate until the key has been replaced too", async () => {
  const { peerTls, tls, write } = createFiles();
  const { logger, count } = createLogger();
  const address = `127.0.0.1:${await reservePort()}`;
  const node = await start({
    id: 1,
    peers: `1=${address}`,
    peerTls,
    oracle: { listen, tls },
    logger,
  });
  const addresses = [address, node.server.address];
  write({ ...renewed, key: old.key }, newCa);
  await reloadCertificates(silentLogger);
  expect([count("tls-renewal-failed"), count("peer-tls-renewal-failed")]).toEqual([1, 1]);
  for (const each of addresses) expect(await readName(each, oldCa)).toBe("old");
  write(renewed, newCa);
  await reloadCertificates(silentLogger);
  for (const each of addresses) expect(await readName(each, newCa)).toBe("renewed");
});

test("a CA file without a final line break survives a plain append, and is replaced as documented", async () => {
  const { peerTls, tls } = createFiles();
  const { logger, count } = createLogger();
  const unterminated = oldCa.cert.toString().trimEnd();
  writeFileSync(peerTls.caFile, unterminated);
  const address = `127.0.0.1:${await reservePort()}`;
  const node = await start({
    id: 1,
    peers: `1=${address}`,
    peerTls,
    oracle: { listen, tls },
    logger,
  });
  const callAs = async (by: Issued): Promise<void> => {
    const { cert, key } = issue("client", { by });
    const ca = readFileSync(peerTls.certFile);
    const client = OracleClient.connect([`${node.server.address}`], { tls: { cert, key, ca } });
    await client.getTs({ deadlineMs: 30_000 }).finally(() => client.close());
  };

  appendFileSync(peerTls.caFile, newCa.cert);
  await reloadCertificates(silentLogger);
  expect([count("tls-renewal-failed"), count("peer-tls-renewal-failed")]).toEqual([1, 1]);
  await callAs(oldCa);

  const page = readFileSync(new URL("../../../docs/operations/tls.md", import.meta.url), "utf8");
  const [, command = ""] = /### Replace the CA.*?```sh\n(.*?)```/s.exec(page) ?? [];
  const cwd = dirname(peerTls.caFile);
  writeFileSync(peerTls.caFile, unterminated);
  writeFileSync(join(cwd, "new-ca.crt"), newCa.cert.toString().trimEnd());
  execFileSync("sh", ["-c", command], { cwd });
  await reloadCertificates(silentLogger);
  expect([count("tls-renewed"), count("peer-tls-renewed")]).toEqual([1, 1]);
  for (const ca of [oldCa, newCa]) await callAs(ca);

  writeFileSync(peerTls.certFile, renewed.cert);
  writeFileSync(peerTls.keyFile, renewed.key);
  await reloadCertificates(silentLogger);
  for (const each of [address, node.server.address]) {
    expect(await readName(each, newCa)).toBe("renewed");
  }
});

test("a start warns for each port if Node loads only some of the CAs", async () => {
  const { peerTls, tls } = createFiles();
  appendFileSync(peerTls.caFile, newCa.cert.subarray(0, 200));
  const events: unknown[] = [];
  const warn: Logger["warn"] = (fields, message) => {
    if (JSON.stringify([fields, message]).includes("only 1")) events.push(fields["event"]);
  };
  const peers = `1=127.0.0.1:${await reservePort()}`;
  await start({
    id: 1,
    peers,
    peerTls,
    oracle: { listen, tls },
    logger: { ...silentLogger, warn },
  });
  await expect.poll(() => events.toSorted()).toEqual(["certificate-unusable", "peer-notice"]);
});

test("a mistake is refused with the option's name, and never quotes the key", async () => {
  const { peerTls, tls } = createFiles();
  const foreign = createFiles();
  foreign.write(issue("foreign", { by: oldCa, host: "other.invalid" }), oldCa);
  const peers = `1=127.0.0.1:${await reservePort()}`;
  const watches = listReloads();
  const mistakes: readonly (readonly [options: object, named: string])[] = [
    [{ peerTls: { ...peerTls, caFile: undefined } }, "peerTls.caFile"],
    [{ peerTls: { ...peerTls, caFile: `${peerTls.caFile}.missing` } }, "ca.crt.missing"],
    [{ peerTls: { ...peerTls, keyFile: old.key } }, "peerTls.keyFile"],
    [{ peerTls: { ...peerTls, keyFile: old.key.toString() } }, "peerTls.keyFile"],
    [{ peerTls: { cert: "tls.crt", key: "tls.key", ca: "ca.crt" } }, "certFile"],
    [{ peerTls: foreign.peerTls }, "other.invalid"],
    [{ oracle: { listen, tls: peerTls } }, "caFile"],
    [{ oracle: { listen, tls: { ...tls, clientCaFile: "" } } }, "oracle.tls.clientCaFile"],
    [{ oracle: { listen, tls: { ...pair(old), clientCaFile: tls.clientCaFile } } }, "certFile"],
  ];
  for (const [options, named] of mistakes) {
    const error = await start({ id: 1, peers, peerTls, ...options }).catch((error) => error);
    expect(error.code, named).toBe("TSO_INVALID_OPTION");
    expect(error.message).toContain(named);
    expect(error.message).not.toContain("PRIVATE KEY");
  }
  expect(listReloads()).toEqual(watches);
});

test("certificates that are given as contents are used as they are", async () => {
  const address = `127.0.0.1:${await reservePort()}`;
  const peerTls = { cert: old.cert.toString(), key: old.key, ca: oldCa.cert };
  const node = await start({
    id: 1,
    peers: `1=${address}`,
    peerTls,
    oracle: { listen, tls: pair(old) },
  });
  node.server.renewTls(pair(renewed));
  expect(await readName(node.server.address, newCa)).toBe("renewed");
  expect(await readName(address, oldCa)).toBe("old");
});

async function start(options: Partial<Omit<NodeOptions, "machines">>) {
  const node = await startNode({
    directory: processes.directory(),
    init: true,
    logger: silentLogger,
    deadlineMs: 60_000,
    machines: { ledger: v1 },
    ...options,
  });
  nodes.push(node);
  return node;
}

function createFiles() {
  const folder = processes.directory();
  const own = { certFile: join(folder, "tls.crt"), keyFile: join(folder, "tls.key") };
  const caFile = join(folder, "ca.crt");
  const write = ({ cert, key }: Issued, ca: Issued): void => {
    writeFileSync(own.certFile, cert);
    writeFileSync(own.keyFile, key);
    writeFileSync(caFile, ca.cert);
  };
  write(old, oldCa);
  return { peerTls: { ...own, caFile }, tls: { ...own, clientCaFile: caFile }, write };
}

function createLogger() {
  const counts = new Map<unknown, number>();
  const record: Logger["warn"] = ({ event }) =>
    void counts.set(event, (counts.get(event) ?? 0) + 1);
  const logger = { ...silentLogger, info: record, warn: record };
  return { logger, count: (event: string) => counts.get(event) };
}

/** Returns the common name of the certificate that a port presents, which `ca` must have signed. */
async function readName(address: string | undefined, ca: Issued): Promise<unknown> {
  const port = Number(address?.split(":")[1]);
  const socket = connect({
    host: "127.0.0.1",
    port,
    ca: ca.cert,
    ...pair(issue("client", { by: ca })),
  });
  try {
    await once(socket, "secureConnect");
    return socket.getPeerCertificate().subject.CN;
  } finally {
    socket.destroy();
  }
}
