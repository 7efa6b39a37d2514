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

test.each(READABLE)("a repeated key in %s is refused with its line", async (_, encode) => {
  const text = '{\r\n  "state-dir": "a",\r\n  "state\\u002ddir": "b"\r\n}\r\n';
  await expect(stateDir(encode(text))).rejects.toMatchObject({
    exitCode: 2,
    message: expect.stringMatching(/node\.json, line 3, column 3\b.*"state-dir"/),
  });
});

test.each([
  ['{"a": [{"s3cret": 1,\n"s3cret": 1}]}', ", line 2, column 1: this key appears twice"],
  ["PASSWORD=s3cret\n", ", line 1, column 1: not valid JSON: expected a value"],
  ['{\n"state-dir": s3cret}', ", line 2, column 14: not valid JSON: expected a value"],
  ['{"state-dir": ["s3cret"]}', ': "state-dir" is an array, but must be a string'],
  ['{"state-dir": {"password": "s3cret"}}', ': "state-dir" is an object, but must be a string'],
])("the error for %j gives the place, but not the contents", async (text, message) => {
  const refusal = stateDir(Buffer.from(text));
  await expect(refusal).rejects.toThrow(path + message);
  await expect(refusal).rejects.not.toThrow("s3cret");
});
