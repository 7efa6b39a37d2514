/** Reads the `--access` file, and reloads it while a server runs. */
import { stat } from "node:fs/promises";
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { watchRenewals } from "../../lib/net/renewal.ts";
import { type AccessRules, parseAccess } from "../../server/access/rules.ts";
import type { OracleServer } from "../../server/server.ts";
import { readInput } from "../io/input-files.ts";

const FILE_BYTES_MAX = 16 * 1024 * 1024;

export interface WatchedAccess {
  /** Returns the rules in force. */
  readonly rules: () => AccessRules;
  /** Gives the current rules, and all later ones, to `server`. */
  applyTo(server: OracleServer): void;
  stop(): void;
}

/**
 * Reads the rules and watches their file. A pipe is read only once.
 * @throws ExitError with the path, if the file cannot be read or is invalid.
 */
export async function watchAccessFile(path: string, logger: Logger): Promise<WatchedAccess> {
  const contents = await readInput(path, FILE_BYTES_MAX).catch((error: unknown) => {
    throw usageError(`--access: ${messageOf(error)}`);
  });
  let rules = parseFile(path, contents);
  let server: OracleServer | undefined;
  const isFile = path !== "-" && (await stat(path)).isFile();
  const stop = !isFile
    ? () => undefined
    : watchRenewals("access", {
        files: new Map([[path, contents]]),
        use: (contentsOf) => {
          rules = parseFile(path, contentsOf(path));
          server?.setAccess(rules);
        },
        logger,
        option: "path",
        renewed: "the changed access rules are in force",
        refused: "--access has changed but cannot be used; the previous rules stay in force",
      });
  return {
    rules: () => rules,
    applyTo: (started) => {
      server = started;
      server.setAccess(rules); // the file may have changed while the server was starting
    },
    stop,
  };
}

function parseFile(path: string, contents: Uint8Array): AccessRules {
  // A larger file would be accepted by a reload, but would prevent the next start.
  if (contents.length > FILE_BYTES_MAX) {
    throw usageError(`--access: ${path} is longer than ${FILE_BYTES_MAX} bytes`);
  }
  try {
    return parseAccess(contents);
  } catch (error) {
    throw error instanceof OracleError ? usageError(`--access ${path}: ${error.detail}`) : error;
  }
}
