import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { isMissing } from "../support/tools.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));

test.skipIf(isMissing("postgres"))(
  "on-postgres: no number is lost or repeated when a server is killed and PostgreSQL crashes",
  async () => {
    const args = ["--import", "tsx", "examples/on-postgres.ts"];
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root });
    const [killed] = /(?<=^server )[12](?= is killed)/m.exec(stdout) ?? [];
    const leader = (server: number) =>
      expect.stringMatching(
        `^  server ${server} is the leader; the next 500 numbers took \\d+ ms$`,
      );
    expect(stdout.split("\n")).toEqual([
      "PostgreSQL, two processes of `tsoracle serve postgres`, and 20 callers:",
      leader(Number(killed)),
      `server ${killed} is killed with SIGKILL:`,
      leader(3 - Number(killed)),
      "PostgreSQL crashes and restarts:",
      leader(3 - Number(killed)),
      expect.stringMatching(/^invoice numbers 0 to \d{4,}: 0 duplicates, 0 missing$/),
      "",
    ]);
  },
);
