/** The offline commands on the data directory of an application. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { startNode } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/base/logger.ts";
import { runInProcess } from "../../support/in-process.ts";
import { machines } from "../../support/ledger-machines.ts";
import { reservePorts } from "../../support/processes/ports.ts";

const MODULE = fileURLToPath(new URL("../../support/ledger-machines.ts", import.meta.url));
const common = { machines, logger: silentLogger };

function createRoot(): string {
  const root = mkdtempSync(join(tmpdir(), "app-recover-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  return root;
}

test("offline commands count the numbers that commands allocated, or refuse the log", async () => {
  const root = createRoot();
  const directory = join(root, "data");
  {
    await using node = await startNode({ ...common, directory, init: true });
    for (const order of ["a", "b", "c"]) await node.machines.ledger.issue({ order });
  }
  const [other, none] = [join(root, "other.mjs"), join(root, "none.mjs")];
  writeFileSync(other, "export const machines = {};");
  writeFileSync(none, "export const ledger = {};");
  const list = ["seq", "list", "--data-dir", directory];
  const exporting = ["export", join(root, "export"), "--data-dir", directory];
  for (const args of [list, exporting, [...exporting, "--with-undecided"]])
    for (const module of [[], ...[other, none, `${none}x`].map((path) => ["--machines", path])])
      expect(await runInProcess([...args, ...module])).toMatchObject({
        code: 2,
        stderr: expect.stringContaining("--machines"),
      });

  expect((await runInProcess([...list, "--machines", MODULE])).stdout).toBe("invoices\t1\t4\n");
  const exported = await runInProcess([...exporting, "--machines", MODULE, "--json"]);
  expect(JSON.parse(exported.stdout)).toMatchObject({ sequences: 1, leftOut: ["ledger"] });
  const doctor = await runInProcess(["doctor", "--data-dir", directory]);
  expect(doctor.code).toBe(0);
  expect(doctor.stdout).toMatch(/^channels +oracle, ledger\nnot replayed .*ledger/m);
});

test("an application that lost its majority continues with its rows and dense numbers", async () => {
  const root = createRoot();
  const peers = (await reservePorts(3)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
  const start = async (id: number) => {
    const node = await startNode({ ...common, directory: join(root, `${id}`), id, peers });
    onTestFinished(() => node.close());
    return node;
  };
  const nodes = await Promise.all([start(1), start(2), start(3)]);
  for (const order of ["a", "b", "c"]) await nodes[0].machines.ledger.issue({ order });
  const before = await nodes[0].oracle.getTs();
  await Promise.all(nodes.map((node) => node.close()));

  const recover = (...args: string[]) =>
    runInProcess(["recover", "--data-dir", join(root, "1"), "--json", ...args]);
  expect((await recover("--nothing-is-missing")).code).toBe(2);
  const recovered = await recover("--nothing-is-missing", "--machines", MODULE);
  expect(JSON.parse(recovered.stdout)).toMatchObject({ machines: ["ledger"], sequences: 1 });

  const survivor = await start(1);
  expect(await survivor.machines.ledger.issue({ order: "b" })).toBe(2n);
  expect(await survivor.machines.ledger.issue({ order: "d" })).toBe(4n);
  expect(await survivor.machines.ledger.issue({ order: "e", key: "notes" })).toBe(1n);
  expect(await survivor.oracle.getTs()).toBeGreaterThan(before);
  await survivor.close();

  // A repeated run counts from the values before the first, and includes what was issued since.
  expect((await recover("--skip", "10")).code).toBe(2);
  expect((await recover("--skip", "10", "--machines", MODULE)).code).toBe(0);
  const raised = await start(1);
  expect(await raised.machines.ledger.issue({ order: "d" })).toBe(4n);
  expect(await raised.machines.ledger.issue({ order: "f" })).toBe(14n);
  expect(await raised.machines.ledger.issue({ order: "g", key: "notes" })).toBe(2n);
});
