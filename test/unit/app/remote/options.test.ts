/** The options `expose` and `allowUnauthenticatedCalls`, and those of `connect`. */
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { defineMachine, startNode } from "../../../../src/app/index.ts";
import { checkExposedPorts, resolveExposed } from "../../../../src/app/remote/expose.ts";
import { connect } from "../../../../src/client/index.ts";

const ledger = defineMachine({ state: {}, commands: { issue() {} }, queries: { count: () => 0 } });
const machines = { ledger };
const expose = { ledger: ["issue"] };

function invalidOption(part: string): unknown {
  const detail = expect.stringContaining(part);
  return expect.objectContaining({ code: "TSO_INVALID_OPTION", detail });
}

test.each<[object, string]>([
  [{ expose: true }, "must list names by machine"],
  [{ expose: ["issue"] }, "must list names by machine"],
  [{ expose: null }, "must list names by machine"],
  [{ expose: { leger: ["issue"] } }, "the defined machines are ledger"],
  [{ expose: { constructor: ["issue"] } }, "the machine constructor"],
  [{ expose: { ledger: true } }, "issue, count"],
  [{ expose: { ledger: "issue" } }, "issue, count"],
  [{ expose: { ledger: ["isue"] } }, "isue"],
  [{ expose: { ledger: ["toString"] } }, "toString"],
  [{ expose: { ledger: ["#revert"] } }, "#revert"],
  [{ expose, allowUnauthenticatedCalls: "false" }, "must be a boolean"],
  [{ expose }, "needs a port"],
])("startNode refuses %j, and creates nothing", async (options, expected) => {
  const directory = join(tmpdir(), `tsoracle-refused-${crypto.randomUUID()}`);
  const starting = startNode({ directory, machines, init: true, ...options });
  await expect(starting).rejects.toEqual(invalidOption(expected));
  expect(existsSync(directory)).toBe(false);
});

test("a machine without names is not exposed", () => {
  for (const names of [[], undefined]) {
    expect(resolveExposed({ machines, expose: { ledger: names } }).size).toBe(0);
  }
});

const LOCAL = { listen: "127.0.0.1:1" };
const OPEN = { listen: "0.0.0.0:1" };
const TLS = { cert: Buffer.from("cert"), key: Buffer.from("key") };

test.each([
  [OPEN, "0.0.0.0:1"],
  [{ listen: "[::]:1" }, "[::]:1"],
  [{ ...LOCAL, httpListen: "0.0.0.0:2" }, "0.0.0.0:2"],
  [{ ...OPEN, tls: TLS }, "allowUnauthenticatedCalls"],
])("the ports %j need a waiver or access rules", (oracle, expected) => {
  expect(() => checkExposedPorts({ machines, oracle })).toThrow(invalidOption(expected));
  checkExposedPorts({ machines, oracle, allowUnauthenticatedCalls: true });
  checkExposedPorts({ machines, oracle, access: {} });
});

test.each([LOCAL, { listen: "[::1]:1" }, { ...OPEN, tls: { ...TLS, clientCa: TLS.cert } }])(
  "the ports %j need no waiver",
  (oracle) => {
    expect(() => checkExposedPorts({ machines, oracle })).not.toThrow();
  },
);

const endpoints = "127.0.0.1:1";

test.each<[unknown, string]>([
  [undefined, "endpoints"],
  [endpoints, "connect({ endpoints:"],
  [[endpoints], "connect({ endpoints:"],
  [{ endpoints: undefined }, "endpoints"],
  [{ endpoints: "" }, "endpoint"],
  [{ endpoints: "127.0.0.1" }, "127.0.0.1"],
  [{ endpoints, timeout: 5 }, "no option timeout"],
  [{ endpoints, deadlineMs: 0 }, "deadlineMs"],
  [{ endpoints, attemptTimeoutMs: "2s" }, "attemptTimeoutMs"],
  [{ endpoints, token: 7 }, "token"],
])("connect refuses %j", (options, expected) => {
  expect(() => connect(options as never)).toThrow(invalidOption(expected));
});
