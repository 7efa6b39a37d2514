import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { duplexPair } from "node:stream";
import { connect, TLSSocket } from "node:tls";
import { describe, expect, test } from "vitest";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import {
  findFlaw,
  joinPems,
  loadRenewal,
  loadTls,
  type Pem,
  readCertificates,
  type TlsSet,
  type TlsUse,
} from "../../../../src/lib/net/certificates.ts";
import { createHandshakeLog } from "../../../../src/lib/net/tls-listener.ts";
import { findCertificateProblems } from "../../../../src/server/findings/certificates.ts";
import { bundle, type Issued, issue, pair } from "../../../support/wire/certificates.ts";

const DAY_MS = 86_400_000;
const SERVER: TlsUse = { role: "server", cert: "CERT", key: "KEY", ca: "CA" };
const PEER: TlsUse = { ...SERVER, role: "peer" };
const root = issue("root", { isCa: true });
const middle = issue("middle", { by: root, isCa: true });
const old = issue("old", { by: root, isCa: true, days: [-9, -1] });
const leaf = issue("leaf", { by: middle });
const good = { ...pair(leaf, middle), ca: root.cert };
const rsa = issue("rsa", { by: root, isRsa: true });
const lock = (type: "pkcs8" | "sec1"): string | Buffer =>
  leaf.privateKey.export({ type, format: "pem", cipher: "aes-128-cbc", passphrase: "example" });

test.each<[string, TlsSet, RegExp]>([
  ["a key with a passphrase", { key: lock("pkcs8") }, /KEY is encrypted with a passphrase/],
  ["a traditional key with a passphrase", { key: lock("sec1") }, /KEY is encrypted/],
  ["the CA first", { cert: bundle(middle, leaf) }, /CERT is in the wrong order.*number 2/],
  ["exchanged files", { cert: leaf.key, key: leaf.cert }, /CERT is a private key/],
  ["a certificate as the key", { key: leaf.cert }, /KEY is a certificate/],
  ["another key", { key: root.key }, /KEY is not the key of CERT:/],
  ["a key of another type", { cert: rsa.cert }, /KEY is not the key of CERT .*ec, not rsa/],
  ["a CA in DER", { ca: new X509Certificate(root.cert).raw }, /CA is in DER/],
  ["a certificate in DER", { cert: new X509Certificate(leaf.cert).raw }, /CERT is in DER/],
  [
    "a key in DER",
    { key: leaf.privateKey.export({ type: "pkcs8", format: "der" }) },
    /KEY is in DER/,
  ],
  ["a truncated certificate", { cert: leaf.cert.subarray(0, 200) }, /CERT contains no certificate/],
])("%s is an error", (_, change, message) => {
  expect(() => loadTls({ ...good, ...change }, SERVER)).toThrow(message);
});

test.each<[string, TlsSet, TlsUse, RegExp]>([
  [
    "a future certificate",
    pair(issue("a", { by: root, days: [1, 9] })),
    SERVER,
    /CERT: .*not valid yet/,
  ],
  [
    "an expired certificate",
    pair(issue("a", { by: root, days: [-9, -1] })),
    SERVER,
    /CERT: .*expired/,
  ],
  ["an expired intermediate", pair(issue("a", { by: old }), old), SERVER, /"CN=old" has expired/],
  ["an indented intermediate", { cert: `${leaf.cert} ${middle.cert}` }, SERVER, /CERT .* only 1/],
  ["only expired CAs", { ca: old.cert }, SERVER, /CA contains no valid CA/],
  [
    "a client's certificate",
    pair(issue("a", { by: root, usage: "clientAuth" })),
    SERVER,
    /serverAuth/,
  ],
  [
    "a peer without clientAuth",
    pair(issue("a", { by: root, usage: "serverAuth" })),
    PEER,
    /clientAuth/,
  ],
  ["a peer without its intermediate", pair(leaf), PEER, /"CN=middle", which does not lead to/],
  [
    "a peer of a CA with the same name",
    { ca: issue("root", { isCa: true }).cert },
    PEER,
    /does not lead/,
  ],
  [
    "a client's key of another type",
    { cert: rsa.cert },
    { ...SERVER, role: "client" },
    /not the key/,
  ],
])("%s loads at the start, but is refused as a renewal", (_, change, use, message) => {
  const set = { ...good, ...change };
  loadTls(set, use);
  expect(findFlaw(set, use)).toMatch(message);
  expect(() => loadRenewal(set, use, good)).toThrow(message);
});

const combined = Buffer.concat([leaf.key, Buffer.from("a comment\n"), good.cert]);
test.each<[string, TlsSet]>([
  ["an intermediate as the CA", { ...pair(leaf), ca: middle.cert }],
  ["a bundle with an expired CA", { ca: bundle(old, root) }],
  ["one file for the key and the chain", { cert: combined, key: combined }],
  ["CRLF line ends", { cert: good.cert.toString().replaceAll("\n", "\r\n") }],
  ["the certificate as its own CA", { ca: leaf.cert }],
])("%s is accepted as a renewal", (_, change) => {
  expect(() => loadRenewal({ ...good, ...change }, PEER, good)).not.toThrow();
});

describe("a CA file", () => {
  const next = issue("next", { isCa: true });
  const first = root.cert.toString();
  const second = next.cert.toString();
  const both = first + second;
  const der = new X509Certificate(second).raw;

  test.each<[string, Pem]>([
    ["no final line break", both.trimEnd()],
    ["CRLF line ends", both.replaceAll("\n", "\r\n")],
    ["trailing spaces", both.replaceAll("\n", " \t\n")],
    ["byte order marks", `\ufeff${first}\ufeff${second}`],
    ["comments", `# Zürich\n${first}\nsubject=CN = next\n----\n${second}# end`],
    ["a comment in Latin-1", Buffer.from(`# Zürich\n${both}`, "latin1")],
    ["a marker in a comment", `Copy from -----BEGIN CERTIFICATE----- onwards\n${both}`],
    ["a certificate that is commented out", first.replaceAll(/^(?=.)/gm, "# ") + second],
    ["a private key", first + root.key + second],
    ["trusted certificates", both.replaceAll("CERTIFICATE", "TRUSTED CERTIFICATE")],
    ["the contents of several files", joinPems([first.trimEnd(), `\ufeff${second}`])],
  ])("with %s is accepted as a renewal", async (_, ca) => {
    expect(await listTrusted(ca)).toContain("CN=next");
    expect(() => loadRenewal({ ca }, SERVER)).not.toThrow();
  });

  test.each<[string, Pem]>([
    ["no line break after its second certificate", both.trimEnd() + middle.cert],
    ["no line break after a comment", `${first}# next${second}`],
    ["no line break after a key", first + root.key.toString().trimEnd() + second + second],
    ["an indented certificate", ` ${second}${first}`],
    ["a truncated certificate", first + second.slice(0, 200)],
    ["a certificate on one line", first + second.replaceAll("\n", " ")],
    ["a byte order mark after an empty line", `${first}\n\ufeff${second}`],
  ])("with %s loads in part, and is refused as a renewal", async (_, ca) => {
    expect(await listTrusted(ca)).toEqual(["CN=root"]);
    loadTls({ ca }, SERVER);
    expect(() => loadRenewal({ ca }, SERVER)).toThrow(/CA contains \d certificates.* only 1/);
  });

  test.each([
    ["DER", der],
    ["UTF-16", Buffer.from(second, "utf16le")],
  ])("with appended %s loads in part, and is refused as a renewal", async (name, appended) => {
    const ca = Buffer.concat([root.cert, appended]);
    expect(await listTrusted(ca)).toEqual(["CN=root"]);
    loadTls({ ca }, SERVER);
    expect(() => loadRenewal({ ca }, SERVER)).toThrow(new RegExp(`CA contains data.*${name}`));
  });

  test.each<[string, Pem]>([
    ["no line break after its first certificate", first.trimEnd() + second],
    ["a comment on the END line", `${first.trimEnd()}# next\n${second}`],
    ["a truncated first certificate", `${first.slice(0, 200)}\n${second}`],
    ["DER before an unreadable certificate", Buffer.concat([der, Buffer.from(`x${first}`)])],
  ])("with %s is an error", async (_, ca) => {
    expect(await listTrusted(ca)).toEqual([]);
    expect(() => loadTls({ ca }, SERVER)).toThrow(/TSO_INVALID_OPTION.*CA/);
  });

  /** Returns the CAs that real handshakes accept, and checks that `readCertificates` agrees. */
  async function listTrusted(ca: Pem): Promise<readonly string[]> {
    const trusted: string[] = [];
    for (const each of [root, next]) {
      if (await isTrusted(each, ca)) trusted.push(`CN=${each.name}`);
    }
    expect(readCertificates(ca).map(({ subject }) => subject)).toEqual(trusted);
    return trusted;
  }

  async function isTrusted(by: Issued, ca: Pem): Promise<boolean> {
    const [near, far] = duplexPair();
    const { cert, key } = issue("server", { by });
    const server = new TLSSocket(far, { isServer: true, cert, key });
    const client = connect({
      socket: near,
      host: "127.0.0.1",
      ca: Buffer.from(ca),
      rejectUnauthorized: false,
    });
    await once(client, "secureConnect");
    client.destroy();
    server.destroy();
    return client.authorized;
  }
});

test("a node that trusts only the CAs of other nodes can renew its certificate", () => {
  const ca = issue("others", { isCa: true }).cert;
  const renew = (days: readonly [number, number]) => () =>
    loadRenewal({ ...pair(issue("next", { by: root, days })), ca }, PEER, { ...good, ca });
  expect(renew([-1, 9])).not.toThrow();
  expect(renew([1, 9])).toThrow(/not valid yet/);
});

test.each([
  [365, 15, undefined],
  [365, 13, "warning"],
  [1, 0.3, undefined],
  [1, 0.1, "warning"],
  [365, 0, "urgent"],
])("a certificate for %s days with %s left has the severity %s", (days, left, severity) => {
  const expiry = { use: "peer", subject: "a", validFromMs: 0, expiresAtMs: days * DAY_MS };
  expect(findCertificateProblems(expiry, (days - left) * DAY_MS)[0]?.severity).toBe(severity);
});

describe("failed handshakes", () => {
  test("are logged once a minute for each of a bounded number of reasons", () => {
    const omitted: unknown[] = [];
    let nowMs = 0;
    const logger = {
      ...silentLogger,
      warn: (fields: Record<string, unknown>) => omitted.push(fields["omitted"]),
    };
    const log = createHandshakeLog(logger, "client", () => nowMs);
    for (let at = 0; at < 100; at += 1) log(`10.0.0.${at}`, "the same");
    expect(omitted).toEqual([0]);
    for (let at = 0; at < 100; at += 1) log("10.0.0.1", `reason ${at}`);
    expect(omitted).toHaveLength(16);
    nowMs = 60_000;
    log("10.0.0.1", "the same");
    expect(omitted.at(-1)).toBe(85);
  });
});
