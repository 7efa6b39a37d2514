/** The receipt of `tsoracle takeover`, cut off at any place. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { Receipt, readReceipt } from "../../../src/recovery/rust/takeover-receipt.ts";
import { READABLE } from "../../support/encodings.ts";

function place(): string {
  const directory = mkdtempSync(join(tmpdir(), "receipt-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return join(directory, "receipt");
}

/** Asks for two sequences; what each question has brought is durable before the next one. */
async function fill(receipt: Receipt): Promise<void> {
  const { next } = receipt.answers;
  for (const [key, value] of [
    ["a", "5"],
    ["Köln", "18446744073709551615"],
  ] as const) {
    if (next.has(key)) continue;
    receipt.add({ asked: key });
    await receipt.flush();
    receipt.add({ sequence: key, next: value });
  }
  if (receipt.answers.isComplete) return;
  receipt.add({ highWaterMs: "70", epoch: `${3n << 96n}` });
  await receipt.complete();
}

test("whatever a killed run has left, the next one continues, and names what was lost", async () => {
  const path = place();
  const first = await Receipt.open(path);
  await fill(first);
  await first.close();
  const whole = readFileSync(path);
  // a step that meets every place of a line, in one line or another
  for (let length = 0; length < whole.length; length += 5) {
    writeFileSync(path, whole.subarray(0, length));
    if (length > "tsoracle takeover, format 1".length) {
      await expect(readReceipt(path)).rejects.toThrow("is incomplete");
    }
    const left = whole.subarray(0, length).toString("latin1");
    const receipt = await Receipt.open(path);
    for (const [key, next] of [
      ["a", 5n],
      ["K", 18446744073709551615n], // of Köln
    ] as const) {
      const answered = new RegExp(`"sequence":"${key}.*\\n`).test(left);
      const asked = new RegExp(`"asked":"${key}.*\\n`).test(left);
      const name = key === "K" ? "Köln" : key;
      expect(receipt.answers.next.get(name)).toBe(answered ? next : undefined);
      expect(receipt.answers.lost.get(name)).toBe(asked && !answered ? 1 : undefined);
    }
    await fill(receipt);
    await receipt.close();
    const tables = await readReceipt(path);
    expect([...(tables?.sequences() ?? [])]).toEqual([
      ["a", { first: 0n, next: 5n }],
      ["Köln", { first: 0n, next: 18446744073709551615n }],
    ]);
    expect([tables?.highWater, tables?.fence]).toEqual([70, epoch(3n << 96n)]);
  }
});

test.each(READABLE)("a copy in %s with CRLF gives the same state", async (_, encode) => {
  const path = place();
  const receipt = await Receipt.open(path);
  await fill(receipt);
  await receipt.close();
  writeFileSync(path, encode(readFileSync(path, "utf8").replaceAll("\n", "\r\n")));
  const tables = await readReceipt(path);
  expect([...(tables?.sequences() ?? [])].map(([key, { next }]) => [key, next])).toEqual([
    ["a", 5n],
    ["Köln", 18446744073709551615n],
  ]);
});

test("two runs cannot mix their answers", async () => {
  const path = place();
  const one = await Receipt.open(path);
  const other = await Receipt.open(path);
  await fill(one);
  other.add({ asked: "a" });
  await expect(other.flush()).rejects.toThrow(`another process has written to ${path}`);
  await one.close();
  await other.close();
  expect((await readReceipt(path))?.sequenceCount).toBe(2);
});

test.each(["", "a\t5\n", "tsoracle takeover, format 2\n", '{"asked":"a"}\n'])(
  "another file is left as it is: %j",
  async (text) => {
    const path = place();
    writeFileSync(path, text);
    if (text !== "") await expect(Receipt.open(path)).rejects.toThrow("TSO_WRONG_FORMAT");
    expect(readFileSync(path, "utf8")).toBe(text);
    expect(await readReceipt(path)).toBeUndefined();
  },
);
