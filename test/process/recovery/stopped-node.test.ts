/** What commands read from one stopped node of a cluster, without the others. */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { startNode } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { unpack } from "../../support/disk/unpack.ts";
import { machines } from "../../support/ledger-machines.ts";
import { reservePort } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { nightlyOnly } from "../../support/seeds.ts";

/** The first 0.1.0 has stored it. */
const CLUSTER = fileURLToPath(
  new URL("../../fixtures/released/oracle-1/cluster.tar.gz", import.meta.url),
);
const HOLDS = "3 sequences, 1 lease, high water 1797613352324 ms";
const PLACE = "after entry 11; other nodes may have later entries";

const processes = new Processes();
afterAll(() => processes.end());

function contentsOf(directory: string): readonly string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .map((path) => `${path} ${readFileSync(path, "base64")}`);
}

test.each([1, ...nightlyOnly(2, 3)])(
  "node %s shows its sequences, leases and high water, and the entry that they reflect",
  async (node) => {
    const root = processes.directory();
    unpack(CLUSTER, root);
    const directory = join(root, "cluster", `${node}`);
    const before = contentsOf(directory);

    const doctor = await processes.run(["doctor", "--data-dir", directory]);
    expect(doctor.stdout).toContain(`\nstate        ${HOLDS}, ${PLACE}\n`);
    expect(await processes.run(["seq", "list", "--data-dir", directory])).toMatchObject({
      code: 0,
      stdout: [
        "Rechnungen/2026 Köln\t0\t7",
        "invoices\t0\t42",
        "ledger\t9007199254740993\t9007199254740994",
        "",
      ].join("\n"),
      stderr: `the state ${PLACE}\n`,
    });
    const file = join(root, "oracle.export");
    const exported = await processes.run(["export", "--data-dir", directory, file]);
    expect(exported.stdout).toMatch(new RegExp(`: ${HOLDS}, \\d+ bytes\nthe state ${PLACE}\n`));
    expect(exported.stdout).toMatch(/\nwarning: .*`tsoracle backup`.*\n$/);

    expect(contentsOf(directory)).toEqual(before);
  },
);

test("the export of a cluster's only voter is complete, and does not advise a backup", async () => {
  const directory = join(processes.directory(), "node");
  const listen = `127.0.0.1:${await reservePort()}`;
  const node = await startNode({
    directory,
    machines,
    init: true,
    oracle: { listen },
    logger: silentLogger,
  });
  await processes.run(["ts", "--endpoints", listen]).finally(() => node.close());
  expect(
    await processes.run(["export", "--data-dir", directory, `${directory}.export`]),
  ).toMatchObject({
    code: 0,
    stdout: expect.not.stringContaining("tsoracle backup"),
  });
});
