/** The `--etcd-` options. */

import { readFile } from "node:fs/promises";
import type { Command, Option } from "commander";
import { messageOf } from "../../base/errors.ts";
import { usageError } from "../../base/exit-codes.ts";
import type { EtcdPlace } from "../../recovery/state/etcd.ts";
import type { EtcdAccess } from "../../stores/etcd/options.ts";
import { readInput } from "../io/input-files.ts";
import { option } from "./config.ts";

/** How to reach etcd. Commands that only read its keys have these, too. */
export interface EtcdFlags {
  readonly etcdEndpoints?: string;
  readonly etcdPrefix: string;
  readonly etcdUser?: string;
  readonly etcdPasswordFile?: string;
  readonly etcdCa?: string;
  readonly etcdCert?: string;
  readonly etcdKey?: string;
}

/** Describes `--etcd-endpoints`. */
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
        "what the oracle's keys begin with; nothing else may write below it",
      ).default("/tsoracle/"),
    )
    .addOption(
      option("--etcd-user <name>", "user of etcd, who may read and write below the prefix"),
    )
    .addOption(option("--etcd-password-file <file>", "file with that user's password"))
    .addOption(
      option("--etcd-ca <file>", "PEM authorities to trust for etcd; turns TLS to etcd on"),
    )
    .addOption(option("--etcd-cert <file>", "PEM certificate for etcd, if it asks for one"))
    .addOption(option("--etcd-key <file>", "PEM key of --etcd-cert"));
}

/** @throws ExitError naming the option */
export async function etcdOptions(flags: EtcdFlags): Promise<EtcdPlace> {
  const { etcdEndpoints, etcdPrefix, etcdUser, etcdPasswordFile } = flags;
  if (etcdEndpoints === undefined)
    throw usageError("--etcd-endpoints HOST:PORT,HOST:PORT,HOST:PORT is missing");
  if ((etcdUser === undefined) !== (etcdPasswordFile === undefined))
    throw usageError("--etcd-user and --etcd-password-file go together");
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

/** As editors and shells save it: with a line end, and perhaps a byte-order mark. */
async function readPassword(path: string): Promise<string> {
  const text = Buffer.from(await readInput(path, PASSWORD_MAX)).toString("utf8");
  const password = text.replace(/^\uFEFF/, "").replace(/\r?\n$/, "");
  if (password === "" || /[\r\n\0]/.test(password))
    throw usageError(`--etcd-password-file ${path} must hold one line, in UTF-8: the password`);
  return password;
}

async function readTls({ etcdCa, etcdCert, etcdKey }: EtcdFlags): Promise<EtcdAccess["tls"]> {
  if (etcdCa === undefined && etcdCert === undefined && etcdKey === undefined) return undefined;
  if ((etcdCert === undefined) !== (etcdKey === undefined))
    throw usageError("--etcd-cert and --etcd-key go together");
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
