/** The fixture that the guide shows, and the test with which it finds each mistake of an adapter. */
import type { MakeLogs } from "../../../src/testing/conformance/log-hooks.ts";
import { readFile } from "../../support/manual.ts";
import { AdapterCluster, type Mistake } from "../../support/stream-adapter.ts";

export const MISTAKES: Record<Mistake, readonly [test: string, says: RegExp]> = {
  "ignores trimmed entries": ["has missed compacted entries", /install\(\) was not called/],
  "never calls install": ["snapshot after a restart", /install\(\) was not called/],
  "reads a snapshot's position late": ["snapshot after a restart", /was applied 0 times/],
  "stores chunks as text": ["snapshot after a restart", /not as text/],
  "takes a failed append for not applied": ["its append is lost", /as not applied, but/],
  "confirms from memory": ["confirms no epoch after", /called after epoch/],
  "does not fence": ["entry of a later leader", /epochs must not decrease/],
  "has a local barrier": ["while a node was isolated", /must have applied it/],
  "matches proposals by content": ["with its own entry", /its own entry/],
  "stores commands as text": ["keeps every byte", /do not store it as text/],
  "repeats a failed append": ["its append is lost", /applied 2 times/],
  "never calls refuses": ["the machine refuses", /refuses\(\)/],
};

export function makeAsInGuide(mistake?: Mistake): MakeLogs {
  const page = readFile("docs/guides/your-own-raft.md");
  const [, source] = /const make: MakeLogs = (.*?\n\});/s.exec(page) ?? [];
  const startCluster = async (machineOf: Parameters<MakeLogs>[0]) => {
    const cluster = new AdapterCluster(machineOf, mistake);
    await cluster.elect();
    return cluster;
  };
  return new Function("startCluster", `return ${source}`)(startCluster);
}
