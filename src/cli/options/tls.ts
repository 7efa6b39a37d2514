/** The TLS options, and the reading of the `--tls-*` PEM files. */

import { existsSync } from "node:fs";
import type { Command } from "commander";
import { usageError } from "../../lib/base/exit-codes.ts";
import { type ReloadableTls, readServerFiles } from "../../lib/net/tls-files.ts";
import type { TlsOptions } from "../../server/server.ts";
import { option } from "./config.ts";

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
 * @throws ExitError or OracleError that identifies the flag and the file.
 */
export async function readTls({
  tlsCert,
  tlsKey,
  tlsClientCa,
}: ServerTlsFlags): Promise<ReloadableTls<TlsOptions> | undefined> {
  if (tlsCert === undefined && tlsKey === undefined) {
    if (tlsClientCa !== undefined) {
      throw usageError("--tls-client-ca requires --tls-cert and --tls-key");
    }
    return undefined;
  }
  if (tlsCert === undefined || tlsKey === undefined) {
    throw usageError("--tls-cert and --tls-key must be used together");
  }
  return readServerFiles({
    cert: { option: "--tls-cert", path: tlsCert },
    key: { option: "--tls-key", path: tlsKey },
    clientCas: splitPaths(tlsClientCa).map((path) => ({ option: "--tls-client-ca", path })),
  });
}

/** A value that names an existing file is one path, even if it contains a comma. */
function splitPaths(value: string | undefined): readonly string[] {
  if (value === undefined) return [];
  return existsSync(value) ? [value] : value.split(",");
}
