/** The certificates of a node's ports, which the options give either as files or as contents. */
import { resolve } from "node:path";
import { kindOf } from "../../lib/base/encoding/bytes.ts";
import { invalidOption } from "../../lib/base/errors.ts";
import { checkHostPort } from "../../lib/base/host-port.ts";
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
  checkForm("peerTls", given, PEER_PARTS);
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
  checkForm("oracle.tls", given, ORACLE_PARTS);
  if (!namesFiles(given, ORACLE_PARTS)) return { tls: given };
  const { certFile, keyFile, clientCaFile } = given;
  return readServerFiles({
    cert: resolveFile("oracle.tls.certFile", certFile),
    key: resolveFile("oracle.tls.keyFile", keyFile),
    clientCas:
      clientCaFile === undefined ? [] : [resolveFile("oracle.tls.clientCaFile", clientCaFile)],
  });
}

/** A program may pass a larger object that has the paths as well as their contents. */
function namesFiles(given: object, parts: readonly string[]): given is { certFile: string } {
  const fields = Object(given);
  if (fields.cert === undefined && "certFile" in fields) return true;
  return parts.some((part) => fields[part] === undefined && fields[`${part}File`] !== undefined);
}

function checkForm(option: string, given: object, parts: readonly string[]): void {
  const names = parts.map((part) => `${part}File`);
  if (namesFiles(given, parts)) {
    // Ignoring a misspelled CA would open the port to clients without a certificate.
    const other = Object.keys(given).find((name) => !names.includes(name));
    if (other === undefined) return;
    throw invalidOption(
      `${option} names files, so it cannot have ${other}. Its options are then ${names.join(", ")}`,
    );
  }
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
