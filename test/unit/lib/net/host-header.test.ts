import { expect, test } from "vitest";
import { findHostRefusal } from "../../../../src/lib/net/host-header.ts";

test.each([
  undefined,
  "",
  "localhost",
  "LOCALHOST.:8080",
  "oracle.localhost:9551",
  "127.0.0.1:9551",
  "10.0.0.7",
  "[::1]:9551",
  "[::1]",
  "Tso-1.internal:9551",
])("a loopback port answers for %j", (header) => {
  expect(findHostRefusal(header, "tso-1.internal", "127.0.1.1")).toBeUndefined();
});

test.each([
  "pages.example",
  "pages.example.:9551",
  "localhost.example",
  "notlocalhost",
  "127.0.0.1.example",
  "a.tso-1.internal",
])("only a port beyond loopback answers for %j", (header) => {
  for (const ip of ["127.0.1.1", "::1", "::ffff:127.0.0.1"]) {
    expect(findHostRefusal(header, "tso-1.internal", ip)).toContain("Host: localhost");
  }
  for (const ip of ["0.0.0.0", "::", "10.0.0.7"]) {
    expect(findHostRefusal(header, ip, ip)).toBeUndefined();
  }
});
