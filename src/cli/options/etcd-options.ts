/** The `--etcd-` options. */

import type { Command, Option } from "commander";
import type { EtcdAccess } from "../../backends/stores/etcd/options.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { splitAddresses } from "../../lib/base/secrets.ts";
import { loadRenewal, loadTls } from "../../lib/net/certificates.ts";
import { watchRenewals } from "../../lib/net/renewal.ts";
import type { ClientTls } from "../../lib/net/tls.ts";
import { decodePem, readPem } from "../../lib/net/tls-files.ts";
import { option } from "./config.ts";
import { readPasswordFile } from "./password-file.ts";

export interface EtcdLocation extends EtcdAccess {
  readonly prefix: string;
}

export interface EtcdOptions {
  readonly location: EtcdLocation;
  /** Returns the location with credentials that follow their files until the process exits. */
  watch(logger: Logger): EtcdLocation;
}

/**
 * The etcd connection options, shared by `serve etcd` and the commands that access etcd directly.
 */
export interface EtcdFlags {
  readonly etcdEndpoints?: string;
  readonly etcdPrefix: string;
  readonly etcdUser?: string;
  readonly etcdPasswordFile?: string;
  readonly etcdCa?: string;
  readonly etcdCert?: string;
  readonly etcdKey?: string;
}

/** The help text of `--etcd-endpoints`. */
const ENDPOINTS =
  "client addresses of all members of the etcd cluster: HOST:PORT,HOST:PORT,HOST:PORT";

export function addEtcdOptions(
  command: Command,
  endpoints: Option = option("--etcd-endpoints <list>", ENDPOINTS),
): Command {
  return command
    .addOption(endpoints)
    .addOption(
      option(
        "--etcd-prefix <prefix>",
        "prefix of the oracle's keys; no other application may write under it",
      ).default("/tsoracle/"),
    )
    .addOption(option("--etcd-user <name>", "etcd user with read and write access to the prefix"))
    .addOption(
      option("--etcd-password-file <file>", "file that contains the password of --etcd-user"),
    )
    .addOption(
      option("--etcd-ca <file>", "PEM CA certificates for verifying etcd; enables TLS to etcd"),
    )
    .addOption(
      option(
        "--etcd-cert <file>",
        "PEM client certificate, if etcd requires one; enables TLS to etcd",
      ),
    )
    .addOption(option("--etcd-key <file>", "PEM private key for --etcd-cert"));
}

/** @throws ExitError that identifies the invalid option */
export async function etcdOptions(flags: EtcdFlags): Promise<EtcdLocation> {
  return (await readEtcdOptions(flags)).location;
}

/** Like `etcdOptions`, for a server. */
export async function readEtcdOptions(flags: EtcdFlags): Promise<EtcdOptions> {
  const { etcdEndpoints, etcdPrefix, etcdUser, etcdPasswordFile } = flags;
  if (etcdEndpoints === undefined) {
    throw usageError("--etcd-endpoints HOST:PORT,HOST:PORT,HOST:PORT is required");
  }
  if ((etcdUser === undefined) !== (etcdPasswordFile === undefined)) {
    throw usageError("--etcd-user and --etcd-password-file must be used together");
  }
  const login =
    etcdPasswordFile === undefined
      ? undefined
      : await readPasswordFile("--etcd-password-file", etcdPasswordFile);
  const files = await readTlsFiles(flags);
  const tls = files.size === 0 ? undefined : tlsOf(flags, (path) => files.get(path));
  const location = {
    endpoints: splitAddresses(etcdEndpoints)
      .map((each) => each.trim())
      .filter((each) => each !== ""),
    prefix: etcdPrefix,
    user: etcdUser,
    password: login?.password,
    tls,
  };
  return {
    location,
    watch: (logger) => ({
      ...location,
      password: login?.watch(logger, "etcd-password"),
      tls: tls && watchTls(flags, files, logger),
    }),
  };
}

type Files = ReadonlyMap<string, Uint8Array>;

async function readTlsFiles({ etcdCa, etcdCert, etcdKey }: EtcdFlags): Promise<Files> {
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
function tlsOf(
  { etcdCa, etcdCert, etcdKey }: EtcdFlags,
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

function watchTls(flags: EtcdFlags, files: Files, logger: Logger): () => ClientTls {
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
