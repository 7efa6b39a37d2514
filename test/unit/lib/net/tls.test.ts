import { describe, expect, test } from "vitest";
import { type ClientTls, clientSecurity, serverNames } from "../../../../src/lib/net/tls.ts";
import { readPem } from "../../../support/tls-fixtures.ts";

describe("a client's TLS options", () => {
  test("PEM options accept strings or bytes, and are all optional", () => {
    expect(clientSecurity({}).serverName).toBeUndefined();
    const cert = new Uint8Array(readPem("client.pem"));
    expect(
      clientSecurity({
        ca: readPem("authority.pem").toString(),
        cert,
        key: readPem("client.key"),
        serverName: "a.example",
      }).serverName,
    ).toBe("a.example");
  });

  test.each<[string, ClientTls, RegExp]>([
    [
      "a certificate without its key",
      { cert: readPem("client.pem") },
      /tls\.cert and tls\.key must be set together/,
    ],
    [
      "a key without its certificate",
      { key: readPem("client.key") },
      /tls\.cert and tls\.key must be set together/,
    ],
    ["an authority that is no PEM", { ca: "nonsense" }, /tls\.ca .*PEM/],
    ["an authority of nothing", { ca: "" }, /tls\.ca /],
    [
      "a certificate that is no PEM",
      { cert: "nonsense", key: readPem("client.key") },
      /tls\.cert .*PEM/,
    ],
    [
      "another certificate's key",
      { cert: readPem("client.pem"), key: readPem("server.key") },
      /tls\.key .* is not the key of tls\.cert/,
    ],
    [
      "a name with a port",
      { serverName: "a.example:50551" },
      /tls\.serverName "a\.example:50551" must be/,
    ],
    ["an empty name", { serverName: "" }, /tls\.serverName "" must be/],
  ])("%s is refused", (_, tls, message) => {
    expect(() => clientSecurity(tls)).toThrow(message);
    expect(() => clientSecurity(tls)).toThrow(
      expect.objectContaining({ code: "TSO_INVALID_OPTION" }),
    );
  });
});

test.each([
  ["a.example", undefined, { checked: "a.example", sent: "a.example" }],
  ["a.example.", undefined, { checked: "a.example", sent: "a.example" }],
  ["10.0.0.1", undefined, { checked: "10.0.0.1", sent: undefined }],
  ["fd00::1", undefined, { checked: "fd00::1", sent: undefined }],
  ["10.0.0.1", "a.example", { checked: "a.example", sent: "a.example" }],
  ["a.example", "10.0.0.1", { checked: "10.0.0.1", sent: undefined }],
])("derives the TLS names for %s with the serverName %s", (host, serverName, expected) =>
  expect(serverNames(host, serverName)).toEqual(expected),
);
