/** The TLS options, and the reading of the `--tls-*` and `--client-tls-*` PEM files. */

import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import type { Command } from "commander";
import { messageOf } from "../../base/errors.ts";
import { usageError } from "../../base/exit-codes.ts";
import type { Logger } from "../../base/logger.ts";
import { loadRenewal, loadTls, type TlsUse } from "../../net/certificates.ts";
import { setOfListener } from "../../net/tls-listener.ts";
import type { OracleServer, TlsOptions } from "../../server/server.ts";
import { option } from "./config.ts";
import { watchRenewals } from "./renewal.ts";

export interface ServerTlsFlags {
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsClientCa?: string;
}

interface ServerTlsPaths {
  readonly cert: string;
  readonly key: string;
  readonly clientCas: readonly string[];
}

/** The contents of the files from which `readTls` made each result, by path. */
const sources = new WeakMap<TlsOptions, ReadonlyMap<string, Uint8Array>>();

export interface PeerTlsFlags {
  readonly peerTlsCert?: string;
  readonly peerTlsKey?: string;
  readonly peerTlsCa?: string;
  readonly peerTlsOptional?: boolean;
}

/** @param cert the help text of `--peer-tls-cert` */
export function addPeerTlsOptions(command: Command, cert: string): Command {
  return command
    .addOption(option("--peer-tls-cert <file>", cert))
    .addOption(option("--peer-tls-key <file>", "PEM private key for --peer-tls-cert"))
    .addOption(option("--peer-tls-ca <file>", "PEM CA certificates for verifying nodes"));
}

/**
 * Reads the server's certificate. Returns `undefined` if TLS is not enabled.
 * @throws ExitError that identifies the flag and the file.
 */
export async function readTls({
  tlsCert,
  tlsKey,
  tlsClientCa,
}: ServerTlsFlags): Promise<TlsOptions | undefined> {
  if (tlsCert === undefined && tlsKey === undefined) {
    if (tlsClientCa !== undefined) {
      throw usageError("--tls-client-ca requires --tls-cert and --tls-key");
    }
    return undefined;
  }
  if (tlsCert === undefined || tlsKey === undefined) {
    throw usageError("--tls-cert and --tls-key must be used together");
  }
  const files = new Map<string, Uint8Array>([
    [tlsCert, await readPem("--tls-cert", tlsCert)],
    [tlsKey, await readPem("--tls-key", tlsKey)],
  ]);
  const clientCas = splitPaths(tlsClientCa);
  for (const path of clientCas) files.set(path, await readPem("--tls-client-ca", path));
  const paths = { cert: tlsCert, key: tlsKey, clientCas };
  const tls = combineFiles(paths, (path) => files.get(path), loadTls);
  sources.set(tls, files);
  return tls;
}

/** A value that names an existing file is one path, even if it contains a comma. */
function splitPaths(value: string | undefined): readonly string[] {
  if (value === undefined) return [];
  return existsSync(value) ? [value] : value.split(",");
}

/** @throws OracleError TSO_INVALID_OPTION that identifies the flag and the file. */
function combineFiles(
  { cert, key, clientCas }: ServerTlsPaths,
  contentsOf: (path: string) => Uint8Array | undefined,
  check: typeof loadTls,
): TlsOptions {
  const read = (path: string): Buffer => Buffer.from(contentsOf(path) ?? []);
  const use = describeFiles("server", "--tls", { cert, key });
  // A file without a certificate would go unnoticed among the others.
  for (const path of clientCas) {
    loadTls({ ca: read(path) }, { ...use, ca: `--tls-client-ca ${path}` });
  }
  const cas = clientCas.flatMap((path) => [read(path), Buffer.from("\n")]);
  const tls = {
    cert: read(cert),
    key: read(key),
    clientCa: cas.length === 0 ? undefined : Buffer.concat(cas),
  };
  check(setOfListener(tls), { ...use, ca: `--tls-client-ca ${clientCas.join(",")}` });
  return tls;
}

/** Names the parts of a set by their flags, which start with `prefix`, and their paths. */
export function describeFiles(
  role: TlsUse["role"],
  prefix: string,
  { cert, key, ca }: { readonly [part in "cert" | "key" | "ca"]?: string | undefined },
): TlsUse {
  return {
    role,
    cert: `${prefix}-cert ${cert}`,
    key: `${prefix}-key ${key}`,
    ca: `${prefix}-ca ${ca}`,
  };
}

/**
 * Watches the TLS files. When they change, `server` uses them for new connections, without a
 * restart. Also warns before a certificate expires. Returns a function that stops both.
 */
export function reloadTlsOnChange(
  { tlsCert, tlsKey, tlsClientCa }: ServerTlsFlags,
  tls: TlsOptions,
  server: Pick<OracleServer, "renewTls">,
  logger: Logger,
): () => void {
  const files = sources.get(tls);
  if (files === undefined || tlsCert === undefined || tlsKey === undefined) return () => undefined;
  const paths = { cert: tlsCert, key: tlsKey, clientCas: splitPaths(tlsClientCa) };
  return watchRenewals({
    files,
    cert: paths.cert,
    use: (contentsOf) => server.renewTls(combineFiles(paths, contentsOf, loadRenewal)),
    logger,
    event: "tls",
    option: "tlsCert",
    renewed: "new connections use the renewed certificate",
    refused:
      "the TLS files have changed but cannot be used; the server keeps using the previous files",
  });
}

export async function readPem(flag: string, path: string): Promise<Buffer> {
  try {
    return await readFile(path);
  } catch (error) {
    throw usageError(`${flag} ${path}: ${messageOf(error)}`);
  }
}
