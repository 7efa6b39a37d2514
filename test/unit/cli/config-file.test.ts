/** The file of `--config`, as editors and shells save it. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Command } from "commander";
import { afterAll, expect, test } from "vitest";
import { applyConfigFile, option } from "../../../src/cli/options/config.ts";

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
const littleEndian = (text: string): Buffer => Buffer.from(text, "utf16le");

test.each<readonly [string, Buffer]>([
  ["CRLF", Buffer.from(TEXT)],
  ["UTF-8 with a byte order mark", Buffer.from(`\ufeff${TEXT}`)],
  ["UTF-16LE, as PowerShell writes it", littleEndian(`\ufeff${TEXT}`)],
  ["UTF-16BE", littleEndian(`\ufeff${TEXT}`).swap16()],
])("%s is read", async (_, bytes) => {
  expect(await stateDir(bytes)).toBe("größe/数");
});

const UNMARKED =
  "contains NUL bytes, which suggests UTF-16 without a byte order mark: save the file as UTF-8";

test.each<readonly [string, Buffer, string]>([
  ["UTF-16LE without a mark", littleEndian('{ "log": "info" }'), UNMARKED],
  ["UTF-16BE without a mark", littleEndian('{ "log": "info" }').swap16(), UNMARKED],
  [
    "Latin-1",
    Buffer.from('{\n"state-dir": "größe" }', "latin1"),
    "line 2: invalid UTF-8: save the file as UTF-8",
  ],
  ["half of a character in UTF-16", Buffer.from([0xff, 0xfe, 0x7b]), "is not valid UTF-16LE"],
])("%s is refused, and the encoding named", async (_, bytes, reason) => {
  await expect(stateDir(bytes)).rejects.toThrow(`${path} ${reason}`);
});
