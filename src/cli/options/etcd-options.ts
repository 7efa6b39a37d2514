/** The `--etcd-` options. */

import { readFile } from "node:fs/promises";
import type { Command, Option } from "commander";
import { messageOf } from "../../base/errors.ts";
import { usageError } from "../../base/exit-codes.ts";
import type { EtcdLocation } from "../../recovery/state/etcd.ts";
import type { EtcdAccess } from "../../stores/etcd/options.ts";
import { readInput } from "../io/input-files.ts";
import { option } from "./config.ts";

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

const PASSWORD_MAX = 4_096;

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
    .addOption(option("--etcd-cert <file>", "PEM client certificate, if etcd requires one"))
    .addOption(option("--etcd-key <file>", "PEM private key for --etcd-cert"));
}

/** @throws ExitError that identifies the invalid option */
export async function etcdOptions(flags: EtcdFlags): Promise<EtcdLocation> {
  const { etcdEndpoints, etcdPrefix, etcdUser, etcdPasswordFile } = flags;
  if (etcdEndpoints === undefined)
    throw usageError("--etcd-endpoints HOST:PORT,HOST:PORT,HOST:PORT is required");
  if ((etcdUser === undefined) !== (etcdPasswordFile === undefined))
    throw usageError("--etcd-user and --etcd-password-file must be used together");
  return {
    endpoints: etcdEndpoints
      .split(",")
      .map((each) => each.trim())
      .filter((each) => each !== ""),
    prefix: etcdPrefix,
    user: etcdUser,
    password: etcdPasswordFile === undefined ? undefined : await readPassword(etcdPasswordFile),
    tls: await readTls(flags),
  };
}

/** Strips the trailing line ending and the byte order mark that editors and shells may add. */
async function readPassword(path: string): Promise<string> {
  const text = Buffer.from(await readInput(path, PASSWORD_MAX)).toString("utf8");
  const password = text.replace(/^\uFEFF/, "").replace(/\r?\n$/, "");
  if (password === "" || /[\r\n\0]/.test(password))
    throw usageError(
      `--etcd-password-file ${path} must contain the password as a single line of UTF-8`,
    );
  return password;
}

async function readTls({ etcdCa, etcdCert, etcdKey }: EtcdFlags): Promise<EtcdAccess["tls"]> {
  if (etcdCa === undefined && etcdCert === undefined && etcdKey === undefined) return undefined;
  if ((etcdCert === undefined) !== (etcdKey === undefined))
    throw usageError("--etcd-cert and --etcd-key must be used together");
  const [ca, cert, key] = await Promise.all([
    readPem("--etcd-ca", etcdCa),
    readPem("--etcd-cert", etcdCert),
    readPem("--etcd-key", etcdKey),
  ]);
  return { ca, cert, key };
}

async function readPem(flag: string, path: string | undefined): Promise<Buffer | undefined> {
  if (path === undefined) return undefined;
  return readFile(path).catch((error: unknown) => {
    throw usageError(`${flag}: ${messageOf(error)}`);
  });
}
