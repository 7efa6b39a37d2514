/** Reads the `--peer-tls-*` PEM files, with which nodes authenticate each other. */
import { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { messageOf } from "../../base/errors.ts";
import { usageError } from "../../base/exit-codes.ts";
import type { Logger } from "../../base/logger.ts";
import { findMissingUsage, loadTls } from "../../net/certificates.ts";
import { serverNames } from "../../net/tls.ts";
import type { GrpcTransport } from "../../paxos/transport/grpc.ts";
import type { PeerTls } from "../../paxos/transport/peer-certificate.ts";
import { watchRenewals } from "./renewal.ts";
import { describeFiles, type PeerTlsFlags, readPem } from "./tls.ts";

/** The certificate in use, and the paths of its files. */
export interface PeerTlsFiles {
  readonly paths: { readonly cert: string; readonly key: string; readonly ca: string };
  readonly tls: PeerTls;
  /** The host of this node's peer address. Absent for a process that is not a node. */
  readonly host: string | undefined;
}

/**
 * Reads and validates the files. Returns `undefined` if peer TLS is not enabled.
 * @param host the host for which the certificate must be valid
 * @throws ExitError that identifies the flag and the file.
 */
export async function readPeerTls(
  { peerTlsCert: cert, peerTlsKey: key, peerTlsCa: ca, peerTlsOptional }: PeerTlsFlags,
  host: string | undefined,
): Promise<PeerTlsFiles | undefined> {
  if (cert === undefined || key === undefined || ca === undefined) {
    if (cert !== undefined || key !== undefined || ca !== undefined || peerTlsOptional === true) {
      throw usageError(
        `--peer-tls-cert, --peer-tls-key and --peer-tls-ca must be used together${peerTlsOptional === true ? ", and --peer-tls-optional requires them" : ""}`,
      );
    }
    return undefined;
  }
  const [certPem, keyPem, caPem] = await Promise.all([
    readPem("--peer-tls-cert", cert),
    readPem("--peer-tls-key", key),
    readPem("--peer-tls-ca", ca),
  ]);
  const files = {
    paths: { cert, key, ca },
    tls: { cert: certPem, key: keyPem, ca: caPem },
    host,
  };
  const problem = findProblem(files);
  if (problem !== undefined) throw usageError(problem);
  return files;
}

/**
 * Reads the certificate with which a command connects to the peer port. Its host is not checked.
 * @throws ExitError in the same cases as `readPeerTls`
 */
export async function readOutsideTls(flags: PeerTlsFlags): Promise<PeerTls | undefined> {
  return (await readPeerTls(flags, undefined))?.tls;
}

/**
 * Watches the files: when they change, `transport` uses them for new connections, without a
 * restart. Also warns before the certificate expires. Returns a function that stops both.
 */
export function reloadPeerTlsOnChange(
  { paths, tls, host }: PeerTlsFiles,
  transport: GrpcTransport,
  logger: Logger,
): () => void {
  return watchRenewals({
    files: new Map([
      [paths.cert, Buffer.from(tls.cert)],
      [paths.key, Buffer.from(tls.key)],
      [paths.ca, Buffer.from(tls.ca)],
    ]),
    cert: paths.cert,
    use: (contentsOf) => {
      const renewed = {
        cert: contentsOf(paths.cert),
        key: contentsOf(paths.key),
        ca: contentsOf(paths.ca),
      };
      const problem = findProblem({ paths, tls: renewed, host });
      if (problem !== undefined) throw new Error(problem);
      transport.renewTls(renewed);
    },
    logger,
    event: "peer-tls",
    option: "peerTlsCert",
    renewed: "new peer connections use the renewed certificate",
    refused:
      "the --peer-tls-* files have changed but cannot be used; the node keeps using the previous files",
  });
}

/** Returns why every peer would reject a node with this certificate, whatever the time. */
function findProblem({ paths, tls, host }: PeerTlsFiles): string | undefined {
  const use = describeFiles("peer", "--peer-tls", paths);
  try {
    loadTls(tls, use);
  } catch (error) {
    return messageOf(error);
  }
  if (host === undefined) return undefined;
  const certificate = new X509Certificate(tls.cert);
  const { checked } = serverNames(host, undefined);
  const name = isIP(checked) === 0 ? certificate.checkHost(checked) : certificate.checkIP(checked);
  if (name === undefined) {
    return `${use.cert} is a certificate for ${certificate.subjectAltName ?? "no name"}, but must be valid for ${checked}, the host of this node's peer address`;
  }
  return findMissingUsage(certificate, use);
}
