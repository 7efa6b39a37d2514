/**
 * Gives each simulated process its own variables. Simulated nodes run in one real process, so they
 * would otherwise share a module's variables, which would also survive a kill.
 *
 * An imported module can never be unloaded, so this file uses `require`, with which tsx loads every
 * kind of module.
 */
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import type * as testing from "tsoracle/testing";
import type { Subject } from "./subject.mts";

const require = createRequire(import.meta.url);

/**
 * Under tsx, `require` and `import` load separate copies of a package. A node accepts only the
 * machines of its own copy.
 */
export const { TestCluster }: typeof testing = require("tsoracle/testing");
require("tsoracle/app");

export type Cluster = testing.TestCluster<{ machine: ReturnType<Subject["loadMachine"]> }>;

/** These are not in `node_modules` if tsoracle is a checkout or a link. */
const tsoracleFiles = new Set(Object.keys(require.cache));

/**
 * Returns a function that evaluates a module again, with all that it imports except packages, and
 * returns its export `machine`.
 */
export function createLoader(url: URL): Subject["loadMachine"] {
  const path = fileURLToPath(url);
  const load: Subject["loadMachine"] = () => {
    for (const file of Object.keys(require.cache)) {
      if (!tsoracleFiles.has(file) && !file.includes("node_modules")) delete require.cache[file];
    }
    return require(path).machine;
  };
  const first = load();
  if (first?.commands === undefined) {
    throw new Error(`${path} must export the result of defineMachine under the name machine`);
  }
  if (load() === first) {
    throw new Error(
      `${path} cannot be loaded again for each node. Run this program with tsx, and define the machine outside node_modules`,
    );
  }
  return load;
}
