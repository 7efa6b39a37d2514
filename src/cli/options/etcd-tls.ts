/** Reads the TLS files for etcd, and reloads them while a server runs. */
import { usageError } from "../../lib/base/exit-codes.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { loadRenewal, loadTls } from "../../lib/net/certificates.ts";
import { watchRenewals } from "../../lib/net/renewal.ts";
import type { ClientTls } from "../../lib/net/tls.ts";
import { decodePem, readPem } from "../../lib/net/tls-files.ts";

export interface EtcdTlsFlags {
  readonly etcdCa?: string;
  readonly etcdCert?: string;
  readonly etcdKey?: string;
}

type Files = ReadonlyMap<string, Uint8Array>;

export async function readTlsFiles({ etcdCa, etcdCert, etcdKey }: EtcdTlsFlags): Promise<Files> {
  if ((etcdCert === undefined) !== (etcdKey === undefined)) {
    throw usageError("--etcd-cert and --etcd-key must be used together");
  }
  const paths = { "--etcd-ca": etcdCa, "--etcd-cert": etcdCert, "--etcd-key": etcdKey };
  const files = new Map<string, Uint8Array>();
  for (const [flag, path] of Object.entries(paths)) {
    if (path !== undefined) files.set(path, await readPem(flag, path));
  }
  return files;
}

/** @throws OracleError TSO_INVALID_OPTION if the files cannot be used. */
export function tlsOf(
  { etcdCa, etcdCert, etcdKey }: EtcdTlsFlags,
  contentsOf: (path: string) => Uint8Array | undefined,
  check = loadTls,
): ClientTls {
  const read = (flag: string, path: string | undefined): Buffer | undefined =>
    path === undefined ? undefined : decodePem(`${flag} ${path}`, contentsOf(path));
  const ca = read("--etcd-ca", etcdCa);
  const cert = read("--etcd-cert", etcdCert);
  const key = read("--etcd-key", etcdKey);
  check(
    { ca, cert, key },
    {
      role: "client",
      ca: `--etcd-ca ${etcdCa}`,
      cert: `--etcd-cert ${etcdCert}`,
      key: `--etcd-key ${etcdKey}`,
    },
  );
  return { ca, cert, key };
}

export function watchTls(flags: EtcdTlsFlags, files: Files, logger: Logger): () => ClientTls {
  let tls = tlsOf(flags, (path) => files.get(path));
  watchRenewals("etcd-tls", {
    files,
    cert: flags.etcdCert,
    use: (contentsOf) => {
      tls = tlsOf(flags, contentsOf, loadRenewal);
    },
    logger,
    option: "path",
    renewed: "new connections to etcd use the renewed certificates",
    refused:
      "the TLS files for etcd have changed but cannot be used; the server keeps using the previous files",
  });
  return () => tls;
}
