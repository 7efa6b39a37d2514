/** The option `expose`, and those of `connect`. */
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { defineMachine, startNode } from "../../../../src/app/index.ts";
import { resolveExposed } from "../../../../src/app/remote/expose.ts";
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

const endpoints = "127.0.0.1:1";

test.each<[unknown, string]>([
  [undefined, "endpoints"],
  [endpoints, "connect({ endpoints:"],
  [[endpoints], "connect({ endpoints:"],
  [{ endpoints: undefined }, "endpoints"],
  [{ endpoints: "" }, "endpoint"],
  [{ endpoints: "127.0.0.1" }, "127.0.0.1"],
  [{ endpoints, timeout: 5 }, 'no option "timeout"'],
  [{ endpoints, deadlineMs: 0 }, "deadlineMs"],
  [{ endpoints, attemptTimeoutMs: "2s" }, "attemptTimeoutMs"],
  [{ endpoints, token: 7 }, "token"],
])("connect refuses %j", (options, expected) => {
  expect(() => connect(options as never)).toThrow(invalidOption(expected));
});
