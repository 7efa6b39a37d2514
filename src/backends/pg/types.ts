/**
 * The parsers for the results of our queries. An application can replace those of `pg` globally,
 * for a pool or for a connection, but the `types` of a query take precedence over all three.
 *
 * A query that returns rows must have no parameters. It then receives text even if the application
 * has set `binary`, with which `pg` corrupts `bytea`.
 */

type Parser = (text: string) => unknown;

/** By OID: `boolean`, `bytea` and `integer`. Other types, such as `bigint`, remain strings. */
const PARSERS = new Map<number, Parser>([
  [16, (text) => text === "t"],
  [17, parseBytea],
  [23, Number],
]);

export const PG_TYPES = { getTypeParser: (oid: number): Parser => PARSERS.get(oid) ?? String };

/** Accepts both settings of `bytea_output`. */
function parseBytea(text: string): Buffer {
  if (text.startsWith("\\x")) return Buffer.from(text.slice(2), "hex");
  const bytes = Buffer.allocUnsafe(text.length);
  let length = 0;
  for (let at = 0; at < text.length; length++) {
    const isOctal = text[at] === "\\" && text[at + 1] !== "\\";
    bytes[length] = isOctal ? Number.parseInt(text.slice(at + 1, at + 4), 8) : text.charCodeAt(at);
    if (isOctal) at += 4;
    else at += text[at] === "\\" ? 2 : 1;
  }
  return Buffer.from(bytes.subarray(0, length));
}
