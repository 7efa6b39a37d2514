/** The certificates of a node's ports, which the options give either as files or as contents. */
import { resolve } from "node:path";
import { kindOf } from "../../lib/base/encoding/bytes.ts";
import { invalidOption } from "../../lib/base/errors.ts";
import { checkHostPort } from "../../lib/base/host-port.ts";
import { refuseUnknownOptions } from "../../lib/base/known-options.ts";
import {
  type PemFile,
  type ReloadableTls,
  readPeerFiles,
  readServerFiles,
} from "../../lib/net/tls-files.ts";
import type { PeerTls } from "../../paxos/transport/peer-certificate.ts";
import type { TlsOptions } from "../../server/server.ts";

/** The paths of the PEM files for peer connections. The node reloads them every 10 seconds. */
export interface PeerTlsFiles {
  /** This node's certificate. It must be valid for the host of the node's address in `peers`. */
  readonly certFile: string;
  /** The private key of the certificate. */
  readonly keyFile: string;
  /** The certificates of the CAs that are trusted to sign peer certificates. */
  readonly caFile: string;
}

/** The paths of the PEM files for the oracle's ports. The node reloads them every 10 seconds. */
export interface TlsFiles {
  /** The certificate that the node presents to clients. */
  readonly certFile: string;
  /** The private key of the certificate. */
  readonly keyFile: string;
  /** If set, clients must present a certificate signed by a CA in this file. */
  readonly clientCaFile?: string | undefined;
}

const PEER_PARTS = ["cert", "key", "ca"];
const ORACLE_PARTS = ["cert", "key", "clientCa"];
const PEM_START = "-----BEGIN";

/**
 * @param address this node's address in the cluster
 * @throws OracleError TSO_INVALID_OPTION
 */
export async function readPeerTls(
  given: PeerTlsFiles | PeerTls | undefined,
  address: string,
): Promise<Partial<ReloadableTls<PeerTls>>> {
  if (given === undefined) return {};
  if (!namesFiles(given, PEER_PARTS)) return { tls: given };
  const files = {
    cert: resolveFile("peerTls.certFile", given.certFile),
    key: resolveFile("peerTls.keyFile", given.keyFile),
    ca: resolveFile("peerTls.caFile", given.caFile),
  };
  return readPeerFiles(files, checkHostPort("the peer address", address).host);
}

/** @throws OracleError TSO_INVALID_OPTION */
export async function readOracleTls(
  given: TlsFiles | TlsOptions | undefined,
): Promise<Partial<ReloadableTls<TlsOptions>>> {
  if (given === undefined) return {};
  if (!namesFiles(given, ORACLE_PARTS)) return { tls: given };
  const { certFile, keyFile, clientCaFile } = given;
  return readServerFiles({
    cert: resolveFile("oracle.tls.certFile", certFile),
    key: resolveFile("oracle.tls.keyFile", keyFile),
    clientCas:
      clientCaFile === undefined ? [] : [resolveFile("oracle.tls.clientCaFile", clientCaFile)],
  });
}

/** @throws OracleError TSO_INVALID_OPTION unless each has only contents, or only paths. */
export function checkTlsForms(
  peerTls: PeerTlsFiles | PeerTls | undefined,
  oracleTls: TlsFiles | TlsOptions | undefined,
): void {
  if (peerTls !== undefined) checkForm("peerTls", peerTls, PEER_PARTS);
  if (oracleTls !== undefined) checkForm("oracle.tls", oracleTls, ORACLE_PARTS);
}

function namesFiles(given: object, parts: readonly string[]): given is { certFile: string } {
  return parts.some((part) => `${part}File` in Object(given));
}

function checkForm(option: string, given: object, parts: readonly string[]): void {
  const names = parts.map((part) => `${part}File`);
  const known = (namesFiles(given, parts) ? names : parts).map((name) => [name, true]);
  const advise = () =>
    `It has either the contents ${parts.join(", ")}, or the paths ${names.join(", ")}`;
  refuseUnknownOptions(option, given, Object.fromEntries(known), advise);
  const { cert } = Object(given);
  if (typeof cert === "string" && !cert.includes(PEM_START)) {
    throw invalidOption(
      `${option}.cert contains no certificate in PEM format. For paths, use ${names.join(", ")}`,
    );
  }
}

/** The path is made absolute, because the program may later change its working directory. */
function resolveFile(option: string, path: unknown): PemFile {
  if (typeof path !== "string") {
    throw invalidOption(`${option} is ${kindOf(path)}, but must be a path`);
  }
  if (path === "") throw invalidOption(`${option} is empty, but must be a path`);
  // The error for a missing file would quote the private key.
  if (path.includes(PEM_START)) throw invalidOption(`${option} is PEM data, but must be a path`);
  return { option, path: resolve(path) };
}
