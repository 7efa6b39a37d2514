import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { expiryWarning } from "../../../../src/lib/net/renewal.ts";

const DAY_MS = 86_400_000;
const cert = readFileSync(new URL("../../../fixtures/tls/nodes/node.pem", import.meta.url));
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
