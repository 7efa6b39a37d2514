/** The `--etcd-` options. */

import type { Command, Option } from "commander";
import type { EtcdAccess } from "../../backends/stores/etcd/options.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { option } from "./config.ts";
import type { EtcdTlsFlags } from "./etcd-tls.ts";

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
export interface EtcdFlags extends EtcdTlsFlags {
  readonly etcdEndpoints?: string;
  readonly etcdPrefix: string;
  readonly etcdUser?: string;
  readonly etcdPasswordFile?: string;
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
  // Imported lazily, because the `seq` commands have these options but rarely need a decoder.
  const { readPasswordFile } = await import("./password-file.ts");
  const { readTlsFiles, tlsOf, watchTls } = await import("./etcd-tls.ts");
  const login =
    etcdPasswordFile === undefined
      ? undefined
      : await readPasswordFile("--etcd-password-file", etcdPasswordFile);
  const files = await readTlsFiles(flags);
  const tls = files.size === 0 ? undefined : tlsOf(flags, (path) => files.get(path));
  const location = {
    endpoints: etcdEndpoints
      .split(",")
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
