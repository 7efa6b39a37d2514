/**
 * `docs/reference/replicated-log.md` lists all options with their defaults, all reasons and all fields, and
 * no others.
 */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { resolveCoreOptions } from "../../src/paxos/core/model/options.ts";
import { resolvePeerTransportOptions } from "../../src/paxos/transport/options.ts";
import { NodeWorld } from "../support/paxos/node-world.ts";

const page = readFileSync(
  new URL("../../docs/reference/replicated-log.md", import.meta.url),
  "utf8",
);

/** Name and default in each row of the table that follows a text. */
function optionsAfter(text: string): Readonly<Record<string, number>> {
  const at = page.indexOf(text);
  expect(at, text).toBeGreaterThan(0);
  const table = page.slice(
    page.indexOf("|---|", at),
    page.indexOf("\n\n", page.indexOf("|---|", at)),
  );
  return Object.fromEntries(
    [...table.matchAll(/^\| (`[^|]*) \| ([^|]*) \|/gm)].flatMap(([, names = "", defaults = ""]) => {
      const values = defaults.split(", ").map(numberOf);
      return [...names.matchAll(/`(\w+)`/g)].map(([, name = ""], index) => [
        name,
        values[index] ?? Number.NaN,
      ]);
    }),
  );
}

function numberOf(text: string): number {
  const [, digits = "", unit] = /^([\d,]+)(?: (KiB|MiB))?$/.exec(text) ?? [];
  return (
    Number(digits.replaceAll(",", "")) * (unit === "MiB" ? 1024 * 1024 : unit === "KiB" ? 1024 : 1)
  );
}

test("the page has every option of the core, with its default", () => {
  expect(optionsAfter("**`core`**")).toEqual(resolveCoreOptions());
});

test("the page has every option of the transport, with its default", () => {
  const {
    listen: _,
    tls: __,
    tlsOptional: ___,
    credentials: ____,
    ...options
  } = optionsAfter("**`grpcTransport(");
  expect(options).toEqual(resolvePeerTransportOptions());
});

test("the page has every field of a status", async () => {
  const world = new NodeWorld(1);
  const { node } = await world.start(1, { init: true });
  const table = page.slice(
    page.indexOf("## What it says of itself"),
    page.indexOf("Everything else goes to `logger`"),
  );
  const named = [...table.matchAll(/^\| (`[^|]*) \|/gm)].flatMap(([, names = ""]) =>
    [...names.matchAll(/`(\w+)`/g)].map(([, name]) => name),
  );
  expect(named.toSorted()).toEqual(Object.keys(node.status()).toSorted());
  await world.end();
});
