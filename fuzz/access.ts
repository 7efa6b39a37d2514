/**
 * Fuzzes the access file. Each input must be rejected with an error that quotes no token, or be
 * JSON whose users have exactly the credentials and rights that `JSON.parse` finds in it.
 */
import { deepStrictEqual } from "node:assert";
import { createHash } from "node:crypto";
import { decodeText } from "../src/lib/base/encoding/text-file.ts";
import { OracleError } from "../src/lib/base/errors.ts";
import { type AccessFile, type AccessRules, parseAccess } from "../src/server/access/rules.ts";
import { main } from "./harness.ts";

const SECRET = "Zm9yIGZ1enppbmcgb25seSwgYW5kIG5vdCBhIGtleSE";
const TOKEN = `tso_${SECRET}`;
const HASH = `sha256:${createHash("sha256").update(TOKEN).digest("hex")}`;

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

await main({
  name: "access",
  corpus: [
    {},
    { a: { tokens: [HASH], take: [""] } },
    {
      billing: { tokens: [HASH], timestamps: true, take: ["é/"], read: ["o/"], leases: ["b-"] },
      operator: { certificates: ["ops.internal"], admin: true },
    },
    { node: { certificates: ["spiffe://example.org/node", "Node.internal"], forward: true } },
    { shop: { tokens: [HASH], call: { ledger: ["issue", "pay"], stock: true } } },
    { pasted: { tokens: [TOKEN] } },
  ].map((file) => utf8(JSON.stringify(file))),
  words: [
    ..."tokens certificates timestamps take read leases call admin forward __proto__ constructor"
      .split(" ")
      .map((field) => `"${field}":`),
    ...["null", "true", "false", "[]", "{}", '""', "*", ",", ":", '"', "\\ud800", "\ufeff"],
    ...['"admin":true,', '"admin":false,', '"b":{},', TOKEN, `"${TOKEN}"`, `"${HASH}"`],
  ].map(utf8),
  run: (bytes) => {
    const rules = parse(bytes);
    if (rules === undefined) return;
    const file: AccessFile = JSON.parse(decodeText("the file", bytes));
    deepStrictEqual(rules.users, Object.keys(file));
    for (const [name, { admin = false, certificates = [] }] of Object.entries(file)) {
      for (const certificate of certificates) {
        const names = [certificate];
        deepStrictEqual(rules.findByCertificate({ names }), [rules.findByName(name)]);
        deepStrictEqual(rules.isAdmin({ names }), admin);
      }
    }
    for (const [name, { call = {} }] of Object.entries(file)) {
      const granted = new Map(Object.entries(call));
      for (const machine of ["ledger", ...granted.keys()]) {
        const names = granted.get(machine) ?? [];
        const isAllowed = names === true || names.includes("issue");
        deepStrictEqual(rules.findByName(name)?.mayCall(machine, "issue"), isAllowed);
      }
    }
    const owner = Object.keys(file).find((name) =>
      file[name]?.tokens?.some((hash) => hash.toLowerCase() === HASH),
    );
    deepStrictEqual(rules.findByToken(TOKEN)?.name, owner);
    deepStrictEqual(rules.findByToken(HASH), undefined);
    deepStrictEqual(Object.keys(Object.prototype), []);
  },
});

function parse(bytes: Uint8Array): AccessRules | undefined {
  try {
    return parseAccess(bytes);
  } catch (error) {
    if (!(error instanceof OracleError) || error.code !== "TSO_INVALID_OPTION") throw error;
    // A valid user name is quoted, whatever follows its first characters.
    const message = error.message.replace(/user "(?!tso_)[\w.@-]+"/g, "user");
    if (message.includes(TOKEN)) throw new Error(`a token is quoted: ${error.message}`);
    return undefined;
  }
}
