/** A sample that reaches production by mistake must not take its numbers or its leases. */
import { expect, test } from "vitest";
import { findCommands, findSamples, PAGES, readFile } from "../support/manual.ts";

/** This page takes production's numbers on purpose, to repair a series. */
const REPAIRS = "docs/operations/numbered-rows.md";
const KEY_IN_COMMAND =
  /(?:seq next |lease acquire |\/v1\/sequences\/|"blocks": \[\{"key": "|"holder": ")([a-z][\w/-]*)/g;
const KEY_IN_PROGRAM = /(?:(?:getSeq|initSeq|withLease|acquireLease)\(|\bkey: )"([^"]+)"/g;
const FIXED_ADDRESS = /OracleClient\.connect\([^)]*:\d{4,5}/;

function findKeys(markdown: string): string[] {
  const inCommands = findCommands(markdown).flatMap((line) => [...line.matchAll(KEY_IN_COMMAND)]);
  const inPrograms = findSamples(markdown)
    .filter(({ source }) => FIXED_ADDRESS.test(source))
    .flatMap(({ source }) => [...source.matchAll(KEY_IN_PROGRAM)]);
  return [...inCommands, ...inPrograms].map(([, key = ""]) => key);
}

test("samples that call a separate server use only keys and holders that begin with trial/", () => {
  const others = PAGES.filter((page) => page !== REPAIRS).flatMap((page) =>
    findKeys(readFile(page))
      .filter((key) => !key.startsWith("trial/"))
      .map((key) => `${page}: ${key}`),
  );
  expect(others).toEqual([]);
});
