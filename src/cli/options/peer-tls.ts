/** The PEM files that `--peer-tls-*` name: the certificate that a node shows to its peers. */
import { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { messageOf } from "../../base/errors.ts";
import { usageError } from "../../base/exit-codes.ts";
import type { Logger } from "../../base/logger.ts";
import { serverNames } from "../../net/tls.ts";
import type { GrpcTransport } from "../../paxos/transport/grpc.ts";
import { type PeerTls, peerContext } from "../../paxos/transport/peer-certificate.ts";
import { useRenewals } from "./renewal.ts";
import { type PeerTlsFlags, readPem } from "./tls.ts";

/** The extended key usages serverAuth and clientAuth. */
const USAGES = ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"];

/** The certificate in use, and where it came from. */
export interface PeerTlsFiles {
  readonly paths: { readonly cert: string; readonly key: string; readonly ca: string };
  readonly tls: PeerTls;
  /** The host of this node's address for the others. Absent for a process that is no node. */
  readonly host: string | undefined;
}

/**
 * Returns `undefined` if the nodes do not use TLS.
 * @param host that the certificate must name
 * @throws ExitError naming flag and file.
 */
export async function readPeerTls(
  { peerTlsCert: cert, peerTlsKey: key, peerTlsCa: ca, peerTlsOptional }: PeerTlsFlags,
  host: string | undefined,
): Promise<PeerTlsFiles | undefined> {
  if (cert === undefined || key === undefined || ca === undefined) {
    if (cert !== undefined || key !== undefined || ca !== undefined || peerTlsOptional === true)
      throw usageError(
        `--peer-tls-cert, --peer-tls-key and --peer-tls-ca go together${peerTlsOptional === true ? ", and --peer-tls-optional needs them" : ""}`,
      );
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
  const problem = problemOf(files);
  if (problem !== undefined) throw usageError(problem);
  return files;
}

/**
 * The certificate with which a command asks nodes. Any that they accept will do.
 * @throws ExitError as `readPeerTls`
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
  return useRenewals({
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
      const problem = problemOf({ paths, tls: renewed, host });
      if (problem !== undefined) throw new Error(problem);
      transport.renewTls(renewed);
    },
    logger,
    event: "peer-tls",
    option: "peerTlsCert",
    renewed: "new connections between nodes use the renewed certificate",
    refused:
      "the files of --peer-tls-* have changed but cannot be used; the node keeps the earlier ones",
  });
}

/** What would keep every peer from accepting the certificate, as far as one node can tell. */
function problemOf({ paths: { cert, key, ca }, tls, host }: PeerTlsFiles): string | undefined {
  try {
    peerContext(tls);
  } catch (error) {
    return `--peer-tls-cert ${cert}, --peer-tls-key ${key}, --peer-tls-ca ${ca}: ${messageOf(error)}`;
  }
  if (host === undefined) return undefined;
  const certificate = new X509Certificate(tls.cert);
  const { checked } = serverNames(host, undefined);
  const name = isIP(checked) === 0 ? certificate.checkHost(checked) : certificate.checkIP(checked);
  if (name === undefined)
    return `--peer-tls-cert ${cert} is a certificate for ${certificate.subjectAltName ?? "no name"}, but must name ${checked}, the host at which the other nodes reach this one`;
  const usages: readonly string[] | undefined = certificate.keyUsage;
  if (usages === undefined || USAGES.every((usage) => usages.includes(usage))) return undefined;
  return `--peer-tls-cert ${cert} has extended key usages without serverAuth or clientAuth, and nodes need both`;
}
