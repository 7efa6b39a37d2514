/**
 * Checks that `docs/reference/replicated-log.md` lists exactly the options, defaults and status
 * fields that the code has.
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

/** Returns the first two cells of each table row in the section with this heading. */
function rowsOf(heading: string): readonly (readonly [name: string, second: string])[] {
  const section = page.split(`\n## ${heading}\n`)[1]?.split("\n## ")[0];
  expect(section, heading).toBeDefined();
  return [...(section ?? "").matchAll(/^\| `(\w+)` \| ([^|]*) \|/gm)].map(
    ([, name = "", second = ""]) => [name, second],
  );
}

function defaultsOf(heading: string): Readonly<Record<string, number>> {
  return Object.fromEntries(rowsOf(heading).map(([name, text]) => [name, parseNumber(text)]));
}

function parseNumber(text: string): number {
  const [, digits, unit] = /^([\d,]+)(?: (KiB|MiB))?$/.exec(text) ?? [];
  return (
    Number(digits?.replaceAll(",", "")) * (unit === "MiB" ? 1024 * 1024 : unit === "KiB" ? 1024 : 1)
  );
}

test("the page has every option of the core, with its default", () => {
  expect(defaultsOf("Protocol options")).toEqual(resolveCoreOptions());
});

test("the page has every option of the transport, with its default", () => {
  const {
    listen: _,
    tls: __,
    tlsOptional: ___,
    credentials: ____,
    implementation: _____,
    ...options
  } = defaultsOf("Transport options");
  expect(options).toEqual(resolvePeerTransportOptions());
});

test("the page has every field of a status", async () => {
  const world = new NodeWorld(1);
  const { node } = await world.start(1, { init: true });
  const documented = rowsOf("Node status").map(([name]) => name);
  expect(documented.toSorted()).toEqual(Object.keys(node.status()).toSorted());
  await world.end();
});
