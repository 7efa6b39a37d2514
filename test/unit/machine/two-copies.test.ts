/** Objects that come from a second copy of the package. */

import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { encodeInput } from "../../../src/app/calls/inputs.ts";
import { defineApplication, defineMachine } from "../../../src/app/index.ts";
import { ApplicationDefinition } from "../../../src/app/node/define-application.ts";
import { checkMayStart } from "../../../src/app/node/loading.ts";
import { findEnclosing } from "../../../src/client/lease-nesting.ts";
import * as own from "../../../src/index.ts";
import { shareClass } from "../../../src/lib/base/copies.ts";
import { OracleError, WrongRelease } from "../../../src/lib/base/errors.ts";
import { Definition, hasSameRows } from "../../../src/machine/definition.ts";
import { AccessRules } from "../../../src/server/access/rules.ts";
import { User } from "../../../src/server/access/user.ts";
import { checkMachine, TestCluster } from "../../../src/testing/index.ts";
import { LEDGER, Pods } from "../app/embedded/pods.ts";

vi.resetModules();
const copy = await import("../../../src/lib/base/errors.ts");
const { table } = await import("../../../src/machine/definition.ts");
const { command } = await import("../../../src/app/calls/command.ts");
const app = await import("../../../src/app/index.ts");
const other = await import("../../../src/index.ts");
const { loadWithoutStarting } = await import("../../../src/app/node/loading.ts");
const { runEnclosed } = await import("../../../src/client/lease-nesting.ts");

const ledger = app.defineMachine({ ...LEDGER, feed: {} });
const GENERATORS = { commands: { issue: fc.string() }, invariant: () => undefined, runs: 3 };

test("a node runs a machine of another copy, and migrates it to one of its own", async () => {
  expect(app.defineMachine).not.toBe(defineMachine);
  await using cluster = await TestCluster.start({
    machines: { ledger },
    nodes: 1,
    expose: { ledger: ["issue"] },
  });
  expect(await cluster.connect().machines.ledger.issue("a")).toBe(1);
  const next = defineMachine({ ...LEDGER, feed: {}, version: 2, previous: ledger });
  const node = await cluster.deploy(1, { ledger: next });
  expect(await node.machines.ledger.issue("b")).toBe(2);
  expect(await node.read(({ ledger }) => ledger.invoices.keys())).toEqual([1, 2]);
});

test("a machine of another copy can be embedded and checked", async () => {
  await checkMachine(ledger, GENERATORS);
  using pods = new Pods();
  expect(await (await pods.start({ ledger })).machines.ledger.issue("a")).toBe(1);
});

test("a machine of another version is refused immediately", async () => {
  class Earlier {}
  shareClass(Earlier, "Definition@0.0.1");
  const machines = { ledger: Object.assign(new Earlier(), ledger) };
  const message = "whose version is not";
  await expect(checkMachine(machines.ledger, GENERATORS)).rejects.toThrow(message);
  await expect(TestCluster.start({ machines })).rejects.toThrow(message);
  expect(() => app.embedMachines(machines)).toThrow(message);
});

test("the module of --app can use another copy, which must not start a node either", async () => {
  const options = { machines: { ledger } };
  const definitions = [app.defineApplication(options), defineApplication(options), { options }];
  expect(definitions.map((each) => each instanceof ApplicationDefinition)).toEqual([
    true,
    true,
    false,
  ]);
  await expect(loadWithoutStarting(async () => checkMayStart())).rejects.toThrow("startNode");
});

test("the access rules of another copy identify their users", () => {
  const { token, hash } = other.createToken();
  const access = other.parseAccess(JSON.stringify({ shop: { tokens: [hash] } }));
  expect(AccessRules.from(access).findByToken(token) instanceof User).toBe(true);
});

test("a volume of another copy can be opened", async () => {
  await (await own.openMemory({ volume: new other.MemoryVolume(), node: 1 })).close();
});

test("a lease that another copy holds is noticed", async () => {
  const holding = {
    client: {},
    holder: Uint8Array.of(1),
    id: 1n,
    holderEpoch: 1n,
    isHeld: () => true,
  };
  expect(await runEnclosed(holding, () => findEnclosing(holding.holder))).toEqual([holding]);
});

test("a table of another copy keeps its rows when it gains an index", () => {
  const rows = table<string, { name: string }>();
  expect(hasSameRows(rows, rows.indexed({ byName: ["name"] }))).toBe(true);
  expect(hasSameRows(rows, table())).toBe(false);
});

test("a command of another copy keeps its schema", () => {
  const definition = new Definition({
    state: {},
    commands: { run: command(z.any().refine(Boolean), () => 1) },
  });
  expect(() => encodeInput(definition, "run", 0)).toThrow("the input of run is invalid");
});

test("an error of another copy is an OracleError", () => {
  expect(copy.OracleError).not.toBe(OracleError);
  expect(new copy.OracleError("TSO_CLOSED", "closed") instanceof OracleError).toBe(true);
  expect(new copy.WrongRelease("too new") instanceof OracleError).toBe(true);
});

test("a subclass matches only its own instances", () => {
  class Custom extends OracleError {}
  class Derived extends Custom {}
  const errors = [OracleError, copy.OracleError, Custom, Derived].map(
    (Class) => new Class("TSO_CLOSED", "closed"),
  );
  expect(errors.map((error) => error instanceof Custom)).toEqual([false, false, true, true]);
  expect(errors.some((error) => error instanceof WrongRelease)).toBe(false);
});

test("nothing else is an OracleError", () => {
  const fields = { ...new OracleError("TSO_CLOSED", "closed") };
  const values = [undefined, null, "x", new Error(), Object.create(null), OracleError.prototype];
  expect([...values, fields].filter((value) => value instanceof OracleError)).toEqual([]);
});
