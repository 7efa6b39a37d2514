/** The file of `--config`, as editors and shells save it. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Command } from "commander";
import { afterAll, expect, test } from "vitest";
import { applyConfigFile, option } from "../../../src/cli/options/config.ts";
import { READABLE, UNREADABLE } from "../../support/encodings.ts";

const directory = mkdtempSync(join(tmpdir(), "tsoracle-config-"));
afterAll(() => rmSync(directory, { recursive: true }));
const path = join(directory, "node.json");

/** What `--state-dir` is with this file. */
async function stateDir(bytes: Uint8Array): Promise<unknown> {
  writeFileSync(path, bytes);
  const command = new Command().addOption(option("--state-dir <dir>", "directory"));
  await applyConfigFile(command, path);
  return command.opts()["stateDir"];
}

const TEXT = '{\r\n  "state-dir": "größe/数"\r\n}\r\n';

test.each(READABLE)("%s is read", async (_, encode) => {
  expect(await stateDir(encode(TEXT))).toBe("größe/数");
});

test.each(UNREADABLE)("%s is refused with the remedy", async (_, encode) => {
  await expect(stateDir(encode(TEXT))).rejects.toMatchObject({
    exitCode: 2,
    message: expect.stringMatching(/node\.json [^:]+: save it as UTF-8$/),
  });
});
