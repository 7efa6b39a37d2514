/** A program uses the same build of msgpackr, whose buffer and extensions are process-wide. */
import { execFileSync } from "node:child_process";
import { Packr } from "msgpackr/index-no-eval";
import { expect, test } from "vitest";
import { decodeValue, encodeValue } from "../../../src/machine/encoding/values.ts";

const own = new Packr({ useRecords: false });
const ROWS = Array.from({ length: 50 }, (_, id) => ({ id, text: "a".repeat(id * 200) }));

test("encoded values survive the program's reuse of its buffer", () => {
  const buffer = Buffer.alloc(65_536);
  const encoded = ROWS.map((row) => {
    own.useBuffer(buffer);
    own.pack("ping");
    return encodeValue("a row", row);
  });
  expect(encoded.map(decodeValue)).toEqual(ROWS);
});

test("the program's messages survive, even if their getters encode values", () => {
  const encoded: Uint8Array[] = [];
  const messages = ROWS.map((row) => {
    const message = own.pack({
      get id() {
        encoded.push(encodeValue("a row", row));
        return row.id;
      },
    });
    encoded.push(encodeValue("a row", row));
    return message;
  });
  expect(messages.map((bytes) => own.unpack(bytes))).toEqual(ROWS.map(({ id }) => ({ id })));
  expect(encoded.map(decodeValue)).toEqual(ROWS.flatMap((row) => [row, row]));
});

test("the program's extensions apply only to its own messages", () => {
  // In a separate process, because msgpackr cannot remove an extension.
  const values = new URL("../../../src/machine/encoding/values.ts", import.meta.url).href;
  const program = `
    import { addExtension, pack } from "msgpackr/index-no-eval";
    import { encodeValue } from "${values}";
    for (const Class of [Date, Uint8Array, Array, Map, Object]) addExtension({ Class, write: () => 7 });
    const value = [new Date(0), Uint8Array.of(1)];
    console.log(pack(value).toString("hex"), encodeValue("", { a: value }).toString("hex"));`;
  const args = ["--import", "tsx", "--input-type=module", "--eval", program];
  const printed = execFileSync(process.execPath, args, { encoding: "utf8" });
  expect(printed).toBe("920707 81a16192d6ff00000000c40101\n");
});
