/** The backup file of an application. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { captureSections } from "../../../src/envelope/snapshot.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import type { StateMachine } from "../../../src/log.ts";
import { ExportReader } from "../../../src/oracle/portable.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { writeApplicationBackup } from "../../../src/recovery/backup.ts";
import { encodeBackup, StateFileReader } from "../../../src/recovery/backup-file.ts";
import { StateCopies } from "../../../src/server/listing/state-copies.ts";
import { ok } from "../../../src/server/shared/answer.ts";
import { ManualTimers } from "../../support/oracle/serving.ts";

const FIXTURE = new URL("../../fixtures/formats/application-backup.hex", import.meta.url);
const frozen = Buffer.from(readFileSync(FIXTURE, "utf8").trim(), "hex");
const ROWS = [Uint8Array.of(1, 2, 3), new Uint8Array()];

test("the encoding matches the frozen fixture", async () => {
  const tables = new OracleTables();
  tables.change({ type: "sequence", key: "invoices", first: 1n, next: 4n });
  const holding = (chunks: Uint8Array[]) => ({
    capture: () => ({ chunks: () => chunks, release: () => undefined }),
  });
  const machines = new Map<string, Pick<StateMachine, "capture">>([
    ["oracle", new OracleMachine(tables)],
    ["ledger", holding(ROWS)],
    ["idle", holding([])],
  ]);
  const snapshot = captureSections(machines, new Set(["oracle", "ledger"])).chunks();
  const parts: Uint8Array[] = [];
  for await (const part of encodeBackup({ exportedAtMs: 5, entry: 9, clusterId: "c" }, snapshot)) {
    parts.push(part);
  }
  expect(Buffer.concat(parts).toString("hex")).toBe(frozen.toString("hex"));
});

test("the fixture is read byte by byte, and the reader of an oracle's export refuses it", () => {
  const reader = new StateFileReader({ keepsMachines: true });
  for (const byte of frozen) reader.push(Uint8Array.of(byte));
  const { head, tables, application } = reader.finish();
  expect(head).toMatchObject({ exportedAtMs: 5, running: { entry: 9, clusterId: "c" } });
  expect(tables.sequence("invoices")).toEqual({ first: 1n, next: 4n });
  expect([...(application?.machines.keys() ?? [])]).toEqual(["ledger", "idle"]);
  expect(application?.machines.get("ledger")?.capture().chunks()).toEqual(ROWS);
  expect(application?.used).toEqual(new Set(["oracle", "ledger"]));
  expect(() => new ExportReader().push(frozen)).toThrow(/format 3/);
});

test("a truncated backup fails before its file is completed", async () => {
  for (let length = 0; length < frozen.length; length++) {
    async function* file(): AsyncIterable<Uint8Array> {
      yield frozen.subarray(0, length);
    }
    let isCompleted = false;
    const writing = writeApplicationBackup(file(), async (chunks) => {
      for await (const _ of chunks);
      isCompleted = true;
      return length;
    });
    await expect(writing).rejects.toMatchObject({ code: "TSO_WRONG_FORMAT" });
    expect(isCompleted).toBe(false);
  }
});

test("a server drops a copy whose snapshot was replaced, and accepts a new one", async () => {
  async function* file(): AsyncIterable<Uint8Array> {
    yield new Uint8Array(1_200_000);
    throw new OracleError("TSO_STORAGE", "replaced");
  }
  const copies = new StateCopies(new ManualTimers(), async () => ok({ file: file() }));
  const results = [];
  for (const [copy, part] of [
    [1n, 0],
    [1n, 1],
    [1n, 1],
    [2n, 0],
  ] as const) {
    results.push((await copies.read({ copy, part })).ok);
  }
  expect(results).toEqual([true, false, false, true]);
});
