/** What `tsoracle tables` says about a file that is not an application's backup. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { encodeRecord } from "../../../src/app/archive/files/segments.ts";
import { decodeSnapshot } from "../../../src/backends/host-log/snapshot-format.ts";
import { openApplicationBackup } from "../../../src/cli/tables/source.ts";
import { encodeSnapshot } from "../../../src/lib/disk/snapshot-format.ts";
import { encodeBackup } from "../../../src/recovery/backup-file.ts";
import { Hosts } from "../../support/host-log/hosts.ts";

async function expectRefusal(name: string, bytes: Uint8Array | string, text: string) {
  const directory = await mkdtemp(join(tmpdir(), "tables-source-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  await writeFile(join(directory, name), bytes);
  await expect(openApplicationBackup(join(directory, name))).rejects.toMatchObject({
    code: "TSO_WRONG_FORMAT",
    message: expect.stringContaining(text),
  });
}

async function backUpHostLog(): Promise<Uint8Array> {
  using hosts = new Hosts();
  const { log } = await hosts.start({ init: true });
  return await log.backup();
}

test("files in the snapshot format are told apart from a truncated backup", async () => {
  const bytes = await backUpHostLog();
  await expectRefusal("copy", bytes, "recoverHostLog");
  const { chunks } = decodeSnapshot(bytes);
  await expectRefusal("copy", await buffer(encodeSnapshot(chunks)), "--data-dir");
  const backup = await buffer(encodeBackup({ exportedAtMs: 1, entry: 1, clusterId: "c" }, chunks));
  await expectRefusal("copy", backup.subarray(0, -3), "not a valid backup");
});

test.each([
  ["wal-0000000000000001.seg", "--data-dir", "TWS1".padEnd(512, "\0")],
  [`${"3d".repeat(16)}.meta`, "--data-dir", "any other bytes"],
  ["copy", "--archive", encodeRecord({ seed: 1, after: { position: 0, hash: 0 }, items: [] })],
  ["0885004965.range", "--archive", "any other bytes"],
  ["state", "Rust tsoracle", "TSOR".padEnd(17, "\0")],
  ["rows.jsonl", "JSON", '{"key":1,"row":2}\n'],
  ["notes", "not a valid backup", "any other bytes"],
])("the refusal of %s mentions %s", (name, text, bytes) => expectRefusal(name, bytes, text));
