/** The offline commands on the data directory of an application. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { defineMachine, restoreBackup, startNode, table } from "../../../src/app/index.ts";
import { type LogFields, silentLogger } from "../../../src/lib/base/logger.ts";
import { unpack } from "../../support/disk/unpack.ts";
import { runInProcess } from "../../support/in-process.ts";
import { machines } from "../../support/ledger-machines.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { unpackReleasedBuild } from "../../support/processes/released-build.ts";

const MODULE = fileURLToPath(new URL("../../support/ledger-machines.ts", import.meta.url));
const common = { machines, logger: silentLogger };

function createRoot(): string {
  const root = mkdtempSync(join(tmpdir(), "app-recover-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  return root;
}

/** A single node of that release has issued the orders a, b and c, and logged their inputs. */
function unpackInputs(root: string): string {
  const archive = new URL(
    "../../fixtures/released/application-110/application.tar.gz",
    import.meta.url,
  );
  unpack(fileURLToPath(archive), root);
  return join(root, "application");
}

async function listSequences(directory: string): Promise<string> {
  const { stdout, stderr } = await runInProcess(["seq", "list", "--data-dir", directory]);
  return stdout || stderr;
}

test("a single node reports init only if it already has data", async () => {
  const directory = join(createRoot(), "data");
  const listWarnings = async (init: boolean) => {
    const events: unknown[] = [];
    const logger = { ...silentLogger, warn: ({ event }: LogFields) => void events.push(event) };
    await using node = await startNode({ machines, logger, directory, init });
    await node.machines.ledger.issue({ order: "a" });
    return events;
  };
  expect(await listWarnings(true)).not.toContain("init-left-on");
  expect(await listWarnings(false)).not.toContain("init-left-on");
  expect(await listWarnings(true)).toContain("init-left-on");
});

test("offline commands read effects without any code, and an earlier release refuses them", async () => {
  const root = createRoot();
  const directory = join(root, "data");
  {
    await using node = await startNode({ ...common, directory, init: true });
    for (const order of ["a", "b", "c"]) await node.machines.ledger.issue({ order });
  }
  expect(await listSequences(directory)).toBe("invoices\t1\t4\n");
  const run = async (...args: string[]) =>
    JSON.parse((await runInProcess([...args, "--data-dir", directory, "--json"])).stdout);
  expect(await run("export", join(root, "export"))).toMatchObject({
    sequences: 1,
    leftOut: ["ledger"],
  });
  const { stdout } = await runInProcess(["doctor", "--data-dir", directory]);
  expect(stdout).toContain("1 sequence");
  expect(stdout).not.toContain("not replayed");

  const earlier = [unpackReleasedBuild(createRoot(), "oracle-6"), "export", join(root, "earlier")];
  expect(
    spawnSync(process.execPath, [...earlier, "--data-dir", directory], { encoding: "utf8" }),
  ).toMatchObject({ status: 1, stderr: expect.stringContaining("format 101") });
});

test("a log of inputs switches in one short run, after which its command can be edited", async () => {
  const root = createRoot();
  const directory = unpackInputs(root);
  const restored = join(root, "new");
  const file = join(root, "backup");
  {
    await using node = await startNode({ ...common, directory });
    expect(await node.machines.ledger.issue({ order: "d" })).toBe(4n);
  }
  expect(await listSequences(directory)).toBe("invoices\t1\t5\n");
  const ledger = defineMachine({
    state: { invoices: table<string, bigint>() },
    commands: { issue: (_, __, tx) => -tx.nextNumber("invoices") },
  });
  const runEdited = async (directory: string, backup?: string): Promise<bigint> => {
    await using node = await startNode({ ...common, machines: { ledger }, directory });
    const rows = await node.read(({ ledger }) =>
      [..."abcd"].map((key) => ledger.invoices.get(key)),
    );
    expect(rows).toEqual([1n, 2n, 3n, 4n]);
    await expect
      .poll(() => node.status().machines)
      .toMatchObject([{ canEditCommands: true, problems: [] }]);
    if (backup !== undefined) await node.backup(backup);
    return await node.machines.ledger.issue();
  };
  expect(await runEdited(directory, file)).toBe(-5n);
  await restoreBackup({ file, directory: restored, skip: 10 });
  expect(await runEdited(restored)).toBe(-15n);
});

test("offline commands replay inputs with the application's code, or refuse the log", async () => {
  const root = createRoot();
  const directory = unpackInputs(root);
  const other = join(root, "other.mjs");
  const none = join(root, "none.mjs");
  writeFileSync(other, "export const machines = {};");
  writeFileSync(none, "export const ledger = {};");
  const list = ["seq", "list", "--data-dir", directory];
  const exporting = ["export", join(root, "export"), "--data-dir", directory];
  for (const args of [list, exporting, [...exporting, "--with-undecided"]]) {
    for (const module of [[], ...[other, none, `${none}x`].map((path) => ["--machines", path])]) {
      expect(await runInProcess([...args, ...module])).toMatchObject({
        code: 2,
        stderr: expect.stringContaining("--machines"),
      });
    }
  }

  expect((await runInProcess([...list, "--machines", MODULE])).stdout).toBe("invoices\t1\t4\n");
  const exported = await runInProcess([...exporting, "--machines", MODULE, "--json"]);
  expect(JSON.parse(exported.stdout)).toMatchObject({ sequences: 1, leftOut: ["ledger"] });
  const doctor = await runInProcess(["doctor", "--data-dir", directory]);
  expect(doctor.code).toBe(0);
  expect(doctor.stdout).toMatch(/^channels +oracle, ledger\nnot replayed .*ledger/m);
});

test.each(["effects", "inputs"] as const)(
  "a log of %s survives the loss of its majority",
  async (kind) => {
    const root = createRoot();
    const peers = (await reservePorts(3)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
    const start = async (id: number, replication?: typeof kind) => {
      const node = await startNode({
        ...common,
        directory: join(root, `${id}`),
        id,
        peers,
        replication,
        // The last start has no option, and finds the time that the recoveries have kept.
        oracle: { reuseConfirmationMs: replication === "effects" ? 100 : 0 },
      });
      onTestFinished(() => node.close());
      return node;
    };
    const nodes = await Promise.all([start(1, kind), start(2, kind), start(3, kind)]);
    for (const order of ["a", "b", "c"]) await nodes[0].machines.ledger.issue({ order });
    const before = await nodes[0].oracle.getTs();
    await Promise.all(nodes.map((node) => node.close()));

    const recover = (...args: string[]) =>
      runInProcess(["recover", "--data-dir", join(root, "1"), "--json", ...args]);
    const module = kind === "inputs" ? ["--machines", MODULE] : [];
    if (kind === "inputs") expect((await recover("--nothing-is-missing")).code).toBe(2);
    const recovered = await recover("--nothing-is-missing", ...module);
    expect(JSON.parse(recovered.stdout)).toMatchObject({ machines: ["ledger"], sequences: 1 });

    const survivor = await start(1, kind);
    expect(await survivor.machines.ledger.issue({ order: "b" })).toBe(2n);
    expect(await survivor.machines.ledger.issue({ order: "d" })).toBe(4n);
    expect(await survivor.machines.ledger.issue({ order: "e", key: "notes" })).toBe(1n);
    expect(await survivor.oracle.getTs()).toBeGreaterThan(before);
    await survivor.close();

    // A repeated run counts from the values before the first, and includes what was issued since.
    if (kind === "inputs") expect((await recover("--skip", "10")).code).toBe(2);
    expect((await recover("--skip", "10", ...module)).code).toBe(0);
    const raised = await start(1);
    expect(await raised.machines.ledger.issue({ order: "d" })).toBe(4n);
    expect(await raised.machines.ledger.issue({ order: "f" })).toBe(14n);
    expect(await raised.machines.ledger.issue({ order: "g", key: "notes" })).toBe(2n);
    await expect.poll(() => raised.status().machines[0]?.canEditCommands).toBe(true);
  },
);
