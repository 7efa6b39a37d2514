import { describe, expect, test } from "vitest";
import { readModule, readSource, sourceFiles } from "./modules.ts";

describe("the simulator does not depend on the rules of the protocol", () => {
  const folders = ["../../src/testing/cluster/", "../support/simulators/cluster/"].map(
    (path) => new URL(path, import.meta.url),
  );
  /** All files but the checkers, which are there to check these rules. */
  const files = folders
    .flatMap((folder) =>
      sourceFiles(folder).map((file) => ({ file, source: readSource(folder, file) })),
    )
    .filter(({ file }) => !file.startsWith("safety") && file !== "observed.ts");
  /**
   * The values that the simulator may import from paxos/core, by module. Types are free. The disk
   * needs `entry` to check chains, and the codec encodes messages without looking into them.
   */
  const VALUES: Readonly<Record<string, readonly string[]>> = {
    genesis: ["genesisOf"],
    options: ["resolveCoreOptions"],
    "known-processes": ["KnownProcesses"],
    entry: ["continues", "RECORD_OVERHEAD"],
    "message-codec": ["messageCodec"],
  };
  const RULES =
    /^(compareBallots|sameBallot|maxBallot|quorumOf|votersOf|isVoter|advanceDecided|baseOrigin|baseChain|readSeq|hintDecided|promiseFor)$/;

  test("there is a simulator", () => {
    expect(files.map(({ file }) => file)).toEqual(
      expect.arrayContaining([
        "cluster.ts",
        "disk.ts",
        "faults.ts",
        "network.ts",
        "simulation.ts",
        "workload.ts",
      ]),
    );
  });

  test.each(files)("$file", ({ source }) => {
    const core = [
      ...source.matchAll(
        /^import (type )?\{([^}]*)\} from "(?:\.\.\/)+(?:src\/)?paxos\/core\/(?:model\/)?([a-z-]+)\.ts";$/gm,
      ),
    ];
    expect(core.length, "every import of the core is one that this test can read").toBe(
      source.split("/paxos/core/").length - 1,
    );
    for (const [, onlyTypes, names = "", module = ""] of core) {
      if (onlyTypes !== undefined) continue;
      const values = names.split(",").map((name) => name.trim());
      expect(
        values.filter(
          (name) =>
            name !== "" && !name.startsWith("type ") && VALUES[module]?.includes(name) !== true,
        ),
      ).toEqual([]);
    }
    const words = readModule(source).names;
    expect(
      words.filter(({ text }) => RULES.test(text)).map(({ text, line }) => `line ${line}: ${text}`),
    ).toEqual([]);
  });

  test("no file looks into a message", () => {
    const reads = files.flatMap(({ file, source }) =>
      readModule(source)
        .names.filter(({ text, member }) => text === "message" && member !== undefined)
        .map(({ member }) => `${file}: message.${member}`),
    );
    // For the trace, and for the length of the message.
    expect([...new Set(reads)]).toEqual([
      "cluster.ts: message.type",
      "cluster.ts: message.bytes",
      "cluster.ts: message.entries",
    ]);
    const compared = files.filter(({ source }) =>
      /message\.type\s*[!=]==|switch \(message/.test(source),
    );
    expect(compared.map(({ file }) => file)).toEqual([]);
  });
});
