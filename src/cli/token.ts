/** `tsoracle token create`: creates a bearer token for the access rules. It calls no server. */
import { writeFile } from "node:fs/promises";
import type { Command } from "commander";
import { messageOf } from "../lib/base/errors.ts";
import { usageError } from "../lib/base/exit-codes.ts";
import { isErrno } from "../lib/disk/disk.ts";
import { PRIVATE_FILE_MODE } from "../lib/disk/modes.ts";
import { print } from "./io/print.ts";

const HELP = `
Give the token to the client, and add the hash to a user's "tokens" in the
--access file of every node. The token cannot be recovered from its hash.`;

interface CreateFlags {
  readonly out?: string;
  readonly json?: boolean;
}

export function addToken(program: Command): void {
  program
    .command("token")
    .description("create tokens for servers that have access rules")
    .command("create")
    .description("print a new token and its hash")
    .option(
      "--out <file>",
      "write the token to a new file that only you can read, and print only the hash",
    )
    .option("--json", "print JSON")
    .addHelpText("after", HELP)
    .action(async (flags: CreateFlags) => {
      const { createToken } = await import("../server/access/rules.ts");
      const { token, hash } = createToken();
      if (flags.out === undefined) {
        return print(flags, { token, hash }, [`token  ${token}`, `hash   ${hash}`]);
      }
      await writeToken(flags.out, token);
      await print(flags, { file: flags.out, hash }, [hash]);
    });
}

async function writeToken(path: string, token: string): Promise<void> {
  if (path === "-") throw usageError("--out must be a file: omit it to print the token");
  try {
    await writeFile(path, `${token}\n`, { flag: "wx", mode: PRIVATE_FILE_MODE, flush: true });
  } catch (error) {
    throw usageError(
      isErrno(error, "EEXIST")
        ? `--out ${path} already exists, and its token may be in use: choose another file`
        : `--out ${path}: ${messageOf(error)}`,
    );
  }
}
