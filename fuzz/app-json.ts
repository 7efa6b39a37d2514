/**
 * Fuzzes the parser of JSON inputs. It must refuse a text with TSO_INVALID_ARGUMENT, or else return
 * a value that survives formatting and parsing. It must accept nothing that `JSON.parse` refuses.
 */
import { deepStrictEqual } from "node:assert";
import { OracleError } from "../src/lib/base/errors.ts";
import { formatValue } from "../src/machine/json/format.ts";
import { parseValue } from "../src/machine/json/parse.ts";
import { main } from "./harness.ts";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

await main({
  name: "app-json",
  corpus: [
    '{"order":"é\\n\\ud83d\\ude00","lines":[{"cents":-1.5e3,"paid":true},null,[]],"$$ref":{}}',
    '[{"$bigint":"-42"},{"$date":"2027-01-31T09:30:00.000Z"},{"$bytes":"AQI="}]',
    '[{"$undefined":true},{"$number":"-0"},{"$number":"Infinity"}]',
    " [9007199254740991, 0.10000000000000001, 5e-324, 1E+21]\n",
    `${"[".repeat(64)}1${"]".repeat(64)}`,
  ].map(utf8),
  words: [
    ...['"__proto__":', '"constructor":', '"order":1,', '"$":', '"$bigint":', '"$date":', "$"],
    ...["[[[[", '{"a":', "\\ud800", "\\u0000", "\\", "e999", "e-999", "00000000000000000001"],
  ].map(utf8),
  run: (bytes) => {
    const text = Buffer.from(bytes).toString();
    let value: unknown;
    try {
      value = parseValue("the input", text);
    } catch (error) {
      if (error instanceof OracleError && error.code === "TSO_INVALID_ARGUMENT") return;
      throw error;
    }
    const plain: unknown = JSON.parse(text);
    if (!/\$|\\u0024/.test(text)) deepStrictEqual(value, plain);
    // The tag of -0 adds a level, which may exceed the limit.
    if (text.split(/[[{]/).length > 66) return;
    deepStrictEqual(parseValue("the input", formatValue(value)), value);
  },
});
