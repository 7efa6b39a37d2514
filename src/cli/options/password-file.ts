/** Reads a password from a file, and reloads it while a server runs. */
import { stat } from "node:fs/promises";
import { decodeText } from "../../lib/base/encoding/text-file.ts";
import { messageOf } from "../../lib/base/errors.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { describeSecretFile } from "../../lib/base/secrets.ts";
import { watchRenewals } from "../../lib/net/renewal.ts";
import { readInput } from "../io/input-files.ts";

const PASSWORD_MAX = 4_096;

export interface PasswordFile {
  readonly password: string;
  /**
   * Watches the file until the process exits, and returns a function that gives the current
   * password. A pipe is not watched. `kind` is the prefix of the log events.
   */
  watch(logger: Logger, kind: "etcd-password"): () => string;
}

/** @throws ExitError that identifies the flag and the file */
export async function readPasswordFile(flag: string, path: string): Promise<PasswordFile> {
  const contents = await readSecretFile(flag, path, PASSWORD_MAX);
  const isFile = path !== "-" && (await stat(path)).isFile();
  let password = parsePassword(`${flag} ${path}`, contents);
  const watch: PasswordFile["watch"] = (logger, kind) => {
    if (isFile) {
      watchRenewals(kind, {
        files: new Map([[path, contents]]),
        use: (contentsOf) => {
          password = parsePassword(`${flag} ${path}`, contentsOf(path));
        },
        logger,
        option: "path",
        renewed: "the next login uses the new password",
        refused: `${flag} has changed but cannot be used; the server keeps using the previous password`,
      });
    }
    return () => password;
  };
  return { password, watch };
}

/** Like `readInput`, for a flag that may have been given the secret instead of its path. */
export function readSecretFile(flag: string, path: string, max: number): Promise<Uint8Array> {
  return readInput(path, max).catch((error: unknown) => {
    throw usageError(describeSecretFile(flag, path, messageOf(error)));
  });
}

/** Strips the trailing line ending that editors and shells may add. */
function parsePassword(source: string, contents: Uint8Array): string {
  const password = decodeText(source, contents).replace(/\r?\n$/, "");
  if (password === "" || /[\r\n]/.test(password)) {
    throw usageError(`${source} must contain the password as a single line`);
  }
  return password;
}
