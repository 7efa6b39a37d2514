import * as fc from "fast-check";
import { expect, test } from "vitest";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { readCertificate } from "../../../../src/lib/grpc/remote.ts";
import { parseJson } from "../../../../src/server/access/json.ts";
import { createToken, parseAccess } from "../../../../src/server/access/rules.ts";
import { User } from "../../../../src/server/access/user.ts";
import { READABLE, UNREADABLE } from "../../../support/encodings.ts";
import { property } from "../../../support/property.ts";

const { token, hash } = createToken();

function problemOf(text: string | Uint8Array): string {
  try {
    parseAccess(text);
  } catch (error) {
    if (error instanceof OracleError && error.code === "TSO_INVALID_OPTION") return error.message;
    throw error;
  }
  return "accepted";
}

test.each([
  ["", "line 1, column 1"],
  ["[]", "a list"],
  ["null", "null"],
  ['{"a": {},\n}', "line 2, column 1"],
  ["{} {}", "line 1, column 4"],
  [`{"a": {"tokens": [${token}]}}`, "line 1, column 19"],
  ["[".repeat(10_000), "nested"],
  ['{"a": {},\n "\\u0061": {}}', "line 2, column 2: this user is listed twice"],
  ['{"a": {"take": [], "take": [""]}}', "this field is listed twice"],
  ['{"__proto__": {"admin": true}}', '"__proto__"'],
  ['{"a": {"__proto__": {"admin": true}}}', 'unknown field "__proto__"'],
  ['{"": {}}', "1 to 64"],
  [`{"${token}": {}}`, "user number 1"],
  [`{"billing-${token}": {"admin": 1}}`, "user number 1"],
  [`{"a": "${token}"}`, "a string"],
  [`{"a": {"${token}": true}}`, "unknown field number 1"],
  ['{"a": {"token": []}}', 'user "a": unknown field "token"'],
  [`{"a": {"tokens": ["${token}"]}}`, "tokens[0] must be the hash"],
  [`{"a": {"tokens": "${token}"}}`, "tokens must be a list"],
  [
    `{"a": {"tokens": ["${hash}"]}, "b": {"tokens": ["${hash.toUpperCase()}"]}}`,
    'user "b": tokens[0] is already listed for user "a"',
  ],
  ['{"a": {"certificates": ["x.y"]}, "b": {"certificates": ["X.y"]}}', "already listed"],
  ['{"a": {"certificates": [""]}}', "certificates[0]"],
  ['{"a": {"certificates": ["DNS:x.y"]}}', "certificates[0]"],
  [`{"a": {"certificates": ["${token}"]}}`, "certificates[0]"],
  ['{"a": {"admin": "false"}}', "admin must be true or false"],
  ['{"a": {"admin": null}}', "admin must be true or false"],
  ['{"a": {"take": true}}', '[""]'],
  ['{"a": {"read": ["shop/*"]}}', '[""]'],
  ['{"a": {"take": ["x", 1]}}', "take[1]"],
  ['{"a": {"take": ["\\ud83d"]}}', "take[0]"],
  ['{"a": {"timestamps": false, "leases": ["x"]}}', "leases include timestamps"],
  ['{"a": {"call": true}}', "must list names by machine"],
  ['{"a": {"call": ["issue"]}}', "call is a list"],
  ['{"a": {"call": null}}', "call is null"],
  ['{"a": {"call": {"ledger": "issue"}}}', 'call "ledger"'],
  ['{"a": {"call": {"ledger": false}}}', 'call "ledger"'],
  ['{"a": {"call": {"ledger": ["*"]}}}', "exact names"],
  ['{"a": {"call": {"ledger": [""]}}}', "exact names"],
  ['{"a": {"call": {"*": true}}}', "exact names"],
  ['{"a": {"call": {"__proto__": true}}}', "exact names"],
  ['{"a": {"call": {"ledger": [], "ledger": true}}}', "listed twice"],
  [`{"a": {"call": {"${token}": true}}}`, "call number 1"],
])("a mistake is reported with its place, and without the token (%#)", (text, expected) => {
  expect(problemOf(text)).toContain(expected);
  expect(problemOf(text)).not.toContain(token.slice(4, 10));
});

const MACHINES = ["ledger", "ledger-2", "constructor"];
const NAMES = ["issue", "issueAll", "Issue", "toString"];

property(
  "the right to call covers exactly the listed machines and names, whatever the other rights",
  fc.property(
    fc.dictionary(fc.constantFrom(...MACHINES), fc.oneof(fc.constant(true), fc.subarray(NAMES))),
    fc.boolean(),
    (call, admin) => {
      const user = parseAccess(JSON.stringify({ a: { call, admin, take: [""] } })).findByName("a");
      const granted = new Map(Object.entries(call));
      for (const machine of MACHINES) {
        const listed = granted.get(machine) ?? [];
        const allowed = listed === true ? NAMES : listed;
        expect(NAMES.filter((name) => user?.mayCall(machine, name))).toEqual(allowed);
        expect(user?.mayUse(machine)).toBe(allowed.length > 0);
      }
    },
  ),
);

test.each(READABLE)("a file in %s is read", (_, encode) => {
  const rules = parseAccess(encode(`{"constructor": {"tokens": ["${hash}"]}}\r\n`));
  expect(rules.findByToken(token)?.name).toBe("constructor");
  expect(rules.findByName("toString")).toBeUndefined();
});

test.each(UNREADABLE)("a file in %s is refused", (_, encode) => {
  expect(problemOf(encode('{"a": {"certificates": ["Zoë"]}}'))).toContain("save it as UTF-8");
});

test("a string may start with its file's mark, but must be well formed", () => {
  expect(parseAccess(`\ufeff{"a": {"tokens": ["${hash}"]}}`).users).toEqual(["a"]);
  expect(problemOf('{"a": {"certificates": ["\ud800"]}}')).toContain("surrogate");
});

property(
  "the reader of JSON agrees with JSON.parse",
  fc.property(fc.jsonValue({ maxDepth: 3, stringUnit: "binary" }), fc.nat(2), (value, indent) => {
    const text = JSON.stringify(value, undefined, indent);
    expect(JSON.stringify(parseJson(text))).toBe(JSON.stringify(JSON.parse(text)));
  }),
);

test.each([
  ["DNS:OPS.internal", "x", true],
  ["IP Address:127.0.0.1, URI:spiffe://org/ops", "x", true],
  ["IP Address:127.0.0.1", "ops.internal", true],
  ["DNS:other", "ops.internal", false],
  ["DNS:ops.internal, DNS:shop.internal", "x", false],
  ["DNS:*.internal", "x", false],
  ["DNS:spiffe://org/ops", "x", false],
  ["email:ops.internal", "x", false],
  ['URI:"a:b\\u002c DNS:ops.internal"', "x", false],
  ['DirName:"CN=a, DNS:ops.internal, O=b"', "x", false],
])(
  "the certificate with %s and common name %s is an administrator's: %s",
  (subjectaltname, CN, isAdmin) => {
    const rules = parseAccess(
      JSON.stringify({
        ops: { certificates: ["ops.internal", "spiffe://org/ops"], admin: true },
        shop: { certificates: ["shop.internal"] },
      }),
    );
    const certificate = readCertificate({
      fingerprint256: "00",
      subjectaltname,
      subject: { CN } as never,
    });
    expect(certificate && rules.isAdmin(certificate)).toBe(isAdmin);
  },
);

test.each([
  ["acme", ["acme", "acme/", "acme/2027"], ["acme2/1", "acme-corp/1", "acme.", "acm"]],
  ["é1", ["é1/a"], ["é12"]],
  ["acme/", ["acme/", "acme/2027"], ["acme", "acme2/"]],
  ["acme-", ["acme-corp", "acme-2/1"], ["acme", "acme2"]],
  ["", ["a", "/"], []],
])("the prefix %j ends at a separator", (prefix, own, others) => {
  const rights = { timestamps: true, take: [prefix], read: [], leases: [prefix], admin: false };
  const user = new User("acme", { ...rights, call: new Map(), forward: false });
  for (const key of [...own, ...others]) {
    const allowed = [user.mayTake(key), user.mayRead(key), user.mayHold(Buffer.from(key))];
    expect(allowed, key).toEqual(Array(3).fill(own.includes(key)));
  }
});
