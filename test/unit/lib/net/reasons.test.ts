import { expect, test } from "vitest";
import { reasonOf } from "../../../../src/lib/net/reasons.ts";

const error = (properties: object, message = ""): Error =>
  Object.assign(new Error(message), properties);

test.each<[words: string, cause: Error]>([
  ["it reset the connection (ECONNRESET)", error({ code: "ECONNRESET" })],
  [
    "it refused the TLS connection: certificate required (ERR_SSL_X)",
    error({ code: "ERR_SSL_X", reason: "tlsv13 alert certificate required" }),
  ],
  [
    "its certificate is for another name: Host: a",
    error({ code: "ERR_TLS_CERT_ALTNAME_INVALID", reason: "Host: a" }),
  ],
  ["connect EODD 10.0.0.1", error({ code: "EODD" }, "connect EODD\n 10.0.0.1\n")],
  [
    "::1: no route to the host (EHOSTUNREACH); 10.0.0.1: no answer (ETIMEDOUT)",
    new AggregateError([
      error({ code: "EHOSTUNREACH", address: "::1" }),
      error({ code: "ETIMEDOUT", address: "10.0.0.1" }),
    ]),
  ],
])("%s", (words, cause) => expect(reasonOf(cause)).toBe(words));
