/** Reads the `--peer-tls-*` PEM files, with which nodes authenticate each other. */
import { usageError } from "../../lib/base/exit-codes.ts";
import { checkHostPort } from "../../lib/base/host-port.ts";
import { type ReloadableTls, readPeerFiles } from "../../lib/net/tls-files.ts";
import type { PeerTls } from "../../paxos/transport/peer-certificate.ts";
import type { PeerTlsFlags } from "./tls.ts";

/**
 * Reads and validates the files. Returns `undefined` if peer TLS is not enabled.
 * @param address the peer address, for whose host the certificate must be valid
 * @throws ExitError or OracleError that identifies the flag and the file.
 */
export async function readPeerTls(
  { peerTlsCert: cert, peerTlsKey: key, peerTlsCa: ca, peerTlsOptional }: PeerTlsFlags,
  address: string | undefined,
): Promise<ReloadableTls<PeerTls> | undefined> {
  if (cert === undefined || key === undefined || ca === undefined) {
    if (cert !== undefined || key !== undefined || ca !== undefined || peerTlsOptional === true) {
      throw usageError(
        `--peer-tls-cert, --peer-tls-key and --peer-tls-ca must be used together${peerTlsOptional === true ? ", and --peer-tls-optional requires them" : ""}`,
      );
    }
    return undefined;
  }
  const files = {
    cert: { option: "--peer-tls-cert", path: cert },
    key: { option: "--peer-tls-key", path: key },
    ca: { option: "--peer-tls-ca", path: ca },
  };
  const host = address === undefined ? undefined : checkHostPort("the peer address", address).host;
  return readPeerFiles(files, host);
}

/**
 * Reads the certificate with which a command connects to the peer port. Its host is not checked.
 * @throws in the same cases as `readPeerTls`
 */
export async function readOutsideTls(flags: PeerTlsFlags): Promise<PeerTls | undefined> {
  return (await readPeerTls(flags, undefined))?.tls;
}
