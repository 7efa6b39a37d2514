/**
 * Jest runs the package in another realm than Node's own modules. There, an error from `node:fs` is
 * not an instance of the global `Error`, and the same applies to the other built-in classes.
 */
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { readSource, sourceFiles } from "./modules.ts";

const SRC = new URL("../../src/", import.meta.url);
const BUILT_INS = new Set<string>(runInNewContext("Object.getOwnPropertyNames(globalThis)"));
const ALLOWED = [
  // The fast paths of isBytes and isError.
  "lib/base/encoding/bytes.ts: Uint8Array",
  "lib/base/errors.ts: Error",
  // The core creates these collections itself.
  "paxos/core/checkpoint.ts: Map",
  "paxos/core/checkpoint.ts: Set",
];

test("src does not use instanceof with a built-in class", () => {
  const found = sourceFiles(SRC).flatMap((file) =>
    [...readSource(SRC, file).matchAll(/\binstanceof\s+(?:globalThis\.)?(\w+)/g)].flatMap(
      ([, name = ""]) => (BUILT_INS.has(name) ? [`${file}: ${name}`] : []),
    ),
  );
  expect(found, "use isError, isBytes, or `types` from node:util").toEqual(ALLOWED);
});
