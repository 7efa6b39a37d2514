/** The `--postgres-` options. */

import { stat } from "node:fs/promises";
import type { Command, Option } from "commander";
import type { PostgresAccess } from "../../backends/stores/postgres/options.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import { option } from "./config.ts";
import { readPasswordFile } from "./password-file.ts";

/** The options that `serve postgres` shares with the commands that access PostgreSQL directly. */
export interface PostgresFlags {
  readonly postgresUrl?: string;
  readonly postgresSchema: string;
  readonly postgresPasswordFile?: string;
  readonly postgresAllowUnsafeSettings?: boolean;
}

/** The help text of `--postgres-url`. */
const DATABASE =
  "the database: postgres://USER@HOST:PORT/DATABASE; the PG* variables supply the parts that it omits";

export function addPostgresOptions(
  command: Command,
  url: Option = option("--postgres-url <url>", DATABASE),
): Command {
  return command
    .addOption(url)
    .addOption(
      option(
        "--postgres-schema <name>",
        "schema of the oracle's tables; each oracle needs a separate one",
      ).default("tsoracle"),
    )
    .addOption(
      option(
        "--postgres-password-file <file>",
        "file that contains the password; read again for each connection. Other users of the machine can see a password in --postgres-url",
      ),
    )
    .addOption(
      option(
        "--postgres-allow-unsafe-settings",
        "accept fsync = off and unlogged tables. Warning: a crash then loses acknowledged writes, unless the database is durable by other means",
      ),
    );
}

/** @throws ExitError that identifies the invalid option */
export async function postgresOptions(flags: PostgresFlags): Promise<PostgresAccess> {
  const { postgresUrl: url, postgresPasswordFile: passwordFile } = flags;
  // The defaults of `pg` could select a database without the state, where sequences start at 0.
  if (url === "" || (url === undefined && !process.env["PGHOST"] && !process.env["PGDATABASE"])) {
    throw usageError(
      "specify the database with --postgres-url postgres://USER@HOST:PORT/DATABASE, or with PGHOST and PGDATABASE",
    );
  }
  return {
    url,
    schema: flags.postgresSchema,
    password: passwordFile === undefined ? undefined : await openPasswordFile(passwordFile),
    allowUnsafeSettings: flags.postgresAllowUnsafeSettings === true,
  };
}

/** Checks the file immediately. A pipe is read only once. */
async function openPasswordFile(path: string): Promise<string | (() => Promise<string>)> {
  const read = async (): Promise<string> =>
    (await readPasswordFile("--postgres-password-file", path)).password;
  const password = await read();
  return path !== "-" && (await stat(path)).isFile() ? read : password;
}
