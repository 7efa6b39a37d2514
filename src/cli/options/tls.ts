/** The TLS options, and the reading of the `--tls-*` and `--client-tls-*` PEM files. */

import { readFile } from "node:fs/promises";
import { createSecureContext } from "node:tls";
import type { Command } from "commander";
import { messageOf } from "../../base/errors.ts";
import { usageError } from "../../base/exit-codes.ts";
import type { Logger } from "../../base/logger.ts";
import type { OracleServer, TlsOptions } from "../../server/server.ts";
import { option } from "./config.ts";
import { watchRenewals } from "./renewal.ts";

export interface ServerTlsFlags {
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsClientCa?: string;
}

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
    if (tlsClientCa !== undefined)
      throw usageError("--tls-client-ca requires --tls-cert and --tls-key");
    return undefined;
  }
  if (tlsCert === undefined || tlsKey === undefined)
    throw usageError("--tls-cert and --tls-key must be used together");
  const [cert, key, clientCa] = await Promise.all([
    readPem("--tls-cert", tlsCert),
    readPem("--tls-key", tlsKey),
    tlsClientCa === undefined ? undefined : readPem("--tls-client-ca", tlsClientCa),
  ]);
  checkPair(`--tls-cert ${tlsCert}, --tls-key ${tlsKey}`, { cert, key });
  return { cert, key, clientCa };
}

/**
 * Watches the TLS files. When they change, `server` uses them for new connections, without a
 * restart. Also warns before the certificate expires. Returns a function that stops both.
 */
export function reloadTlsOnChange(
  { tlsCert, tlsKey, tlsClientCa }: ServerTlsFlags,
  tls: TlsOptions,
  server: OracleServer,
  logger: Logger,
): () => void {
  if (tlsCert === undefined || tlsKey === undefined) return () => undefined;
  const files = new Map<string, Uint8Array>([
    [tlsCert, tls.cert],
    [tlsKey, tls.key],
  ]);
  if (tlsClientCa !== undefined && tls.clientCa !== undefined) files.set(tlsClientCa, tls.clientCa);
  return watchRenewals({
    files,
    cert: tlsCert,
    use: (contentsOf) => {
      const read = (path: string): Buffer => Buffer.from(contentsOf(path));
      server.renewTls({
        cert: read(tlsCert),
        key: read(tlsKey),
        clientCa: tlsClientCa === undefined ? undefined : read(tlsClientCa),
      });
    },
    logger,
    event: "tls",
    option: "tlsCert",
    renewed: "new connections use the renewed certificate",
    refused:
      "the TLS files have changed but cannot be used; the server keeps using the previous files",
  });
}

/** @throws ExitError that quotes `files` if the certificate and the key do not match. */
export function checkPair(
  files: string,
  { cert, key }: { readonly cert: Buffer; readonly key: Buffer },
): void {
  try {
    createSecureContext({ cert, key });
  } catch (error) {
    throw usageError(`TSO_INVALID_OPTION: ${files}: ${messageOf(error)}`);
  }
}

export async function readPem(flag: string, path: string): Promise<Buffer> {
  try {
    return await readFile(path);
  } catch (error) {
    throw usageError(`${flag} ${path}: ${messageOf(error)}`);
  }
}
