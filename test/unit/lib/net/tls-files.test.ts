/** PEM files, as editors and shells save them. */
import { X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { reloadCertificates } from "../../../../src/lib/net/renewal.ts";
import { type PemFile, readPeerFiles, readServerFiles } from "../../../../src/lib/net/tls-files.ts";
import { READABLE, toUtf16, UNREADABLE } from "../../../support/encodings.ts";
import { issue, pair } from "../../../support/wire/certificates.ts";

const directory = mkdtempSync(join(tmpdir(), "tsoracle-pem-"));
afterAll(() => rmSync(directory, { recursive: true }));

const root = issue("root", { isCa: true });
const node = pair(issue("node", { by: root }));

function save(name: string, contents: Uint8Array): PemFile {
  const path = join(directory, name);
  writeFileSync(path, contents);
  return { option: `--${name}`, path };
}

function saveAll(encode = (pem: Buffer): Buffer => pem) {
  return {
    cert: save("cert", encode(node.cert)),
    key: save("key", encode(node.key)),
    ca: save("ca", encode(root.cert)),
  };
}

test.each(READABLE)("files in %s are loaded", async (_, encode) => {
  const { cert, key, ca } = saveAll(encode);
  const peer = await readPeerFiles({ cert, key, ca }, "127.0.0.1");
  expect(peer.tls).toEqual({ ...node, ca: root.cert });
  const server = await readServerFiles({ cert, key, clientCas: [ca] });
  expect(server.tls).toEqual({ ...node, clientCa: root.cert });
});

test.each(UNREADABLE)("a key in %s is refused with its path", async (_, encode) => {
  const files = { ...saveAll(), key: save("key", encode(`# Zürich\n${node.key}`)) };
  await expect(readPeerFiles(files, undefined)).rejects.toMatchObject({
    code: "TSO_INVALID_OPTION",
    message: expect.stringMatching(/--key \S+key [^:]+: save it as UTF-8/),
  });
});

test.each([
  ["DER", new X509Certificate(root.cert).raw, "-inform der"],
  ["appended UTF-16", Buffer.concat([root.cert, toUtf16(node.cert).subarray(2)]), "NUL bytes"],
])("a CA file with %s is refused", async (_, contents, advice) => {
  const files = { ...saveAll(), ca: save("ca", contents) };
  await expect(readPeerFiles(files, undefined)).rejects.toThrow(advice);
});

test("a reload keeps the previous files until the new ones can be decoded", async () => {
  const events: unknown[] = [];
  const renewed: unknown[] = [];
  const warn = ({ event }: Record<string, unknown>) => void events.push(event);
  const files = await readPeerFiles(saveAll(), undefined);
  const port = { renewTls: (tls: unknown) => void renewed.push(tls) };
  onTestFinished(files.reloadOnChange(port, { ...silentLogger, warn }));

  save("ca", Buffer.from(`# Zürich\n${root.cert}`, "latin1"));
  await reloadCertificates(silentLogger);
  expect(events).toContain("peer-tls-renewal-failed");
  expect(renewed).toEqual([]);

  save("ca", toUtf16(root.cert));
  await reloadCertificates(silentLogger);
  expect(renewed).toEqual([{ ...node, ca: root.cert }]);
});
