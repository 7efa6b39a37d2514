import { X509Certificate } from "node:crypto";
import { expect, test } from "vitest";
import { expiryWarning } from "../../../../src/lib/net/renewal.ts";
import { toUtf16 } from "../../../support/encodings.ts";
import { readPem } from "../../../support/tls-fixtures.ts";

const DAY_MS = 86_400_000;
const cert = readPem("nodes/node.pem");
const { validTo } = new X509Certificate(cert);

test.each([
  [8, undefined],
  [7, `node.pem expires in 7 days: ${validTo}`],
  [1.5, `node.pem expires in 1 day: ${validTo}`],
  [0.5, `node.pem expires in 0 days: ${validTo}`],
  [-1, `node.pem has expired: ${validTo}`],
])("the warning is correct %s days before a certificate expires", (days, warning) => {
  expect(expiryWarning("node.pem", cert, Date.parse(validTo) - days * DAY_MS)).toBe(warning);
});

test("a file in UTF-16 also causes the warning", () => {
  expect(expiryWarning("node.pem", toUtf16(cert), Date.parse(validTo))).toContain("has expired");
});
