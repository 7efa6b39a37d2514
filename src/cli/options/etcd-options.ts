/** What the `--etcd-` options say, as options of a store. */
import { readFile } from "node:fs/promises";
import { messageOf } from "../../base/errors.ts";
import type { EtcdAccess } from "../../stores/etcd/options.ts";
import { usageError } from "../io/exit-codes.ts";
import { readInput } from "../io/input-files.ts";
import type { EtcdFlags } from "../serve/etcd.ts";

const PASSWORD_MAX = 4_096;

/** @throws CliError naming the option */
export async function etcdOptions(flags: EtcdFlags): Promise<EtcdAccess> {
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
