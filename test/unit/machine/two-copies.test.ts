/** Objects that come from a second copy of the package. */
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { encodeInput } from "../../../src/app/calls/inputs.ts";
import { OracleError, WrongRelease } from "../../../src/lib/base/errors.ts";
import { Definition, hasSameRows } from "../../../src/machine/definition.ts";

vi.resetModules();
const copy = await import("../../../src/lib/base/errors.ts");
const { table } = await import("../../../src/machine/definition.ts");
const { command } = await import("../../../src/app/calls/command.ts");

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
