/** The offline commands on the data directory of an application. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import {
  defineMachine,
  type NodeOptions,
  restoreBackup,
  startNode,
  table,
} from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { unpack } from "../../support/disk/unpack.ts";
import { permitCluster } from "../../support/first-start.ts";
import { runInProcess } from "../../support/in-process.ts";
import { edited, machines } from "../../support/ledger-machines.ts";
import { reservePort, reservePorts } from "../../support/processes/ports.ts";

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

/**
 * Unpacks the data of 0.11.0 with `replication: "inputs"`, which has the same three orders:
 * - `killed`: a single node, whose log has a check after b, but none after c.
 * - `migrated`: a single node, whose log has the migration to `MIGRATED` after a snapshot.
 * - `member`: node 1 of three, whose addresses are `MEMBERS`.
 */
function unpackFixture(root: string, name: "killed" | "migrated" | "member"): string {
  const archive = new URL(`../../fixtures/released/inputs-1/${name}.tar.gz`, import.meta.url);
  unpack(fileURLToPath(archive), root);
  return join(root, name);
}

const MEMBERS = "1=127.0.0.1:27411,2=127.0.0.1:27412,3=127.0.0.1:27413";
const MIGRATED = defineMachine({
  version: 2,
  previous: machines.ledger,
  state: { orders: table<bigint, string>() },
  dropped: ["invoices"],
  commands: { ignore() {} },
  migrate({ orders }, { invoices }) {
    for (const [order, number] of invoices.entries()) orders.set(number, order);
  },
});

async function listSequences(directory: string): Promise<string> {
  const { stdout, stderr } = await runInProcess(["seq", "list", "--data-dir", directory]);
  return stdout || stderr;
}

test("offline commands read effects without any code", async () => {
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

test("a killed node's inputs are refused with an edited command, and then open whole", async () => {
  const directory = unpackFixture(createRoot(), "killed");
  const readRows = async (options: Pick<NodeOptions<typeof machines>, "machines">) => {
    await using node = await startNode({ ...common, ...options, directory });
    await node.waitFor(() => node.status().machines[0]?.canEditCommands);
    return await node.read(({ ledger }) => ledger.invoices.values());
  };
  {
    await using node = await startNode({ ...common, machines: edited, directory });
    const refusal = { message: expect.stringContaining('replication: "effects"') };
    await expect(node.read(() => "served")).rejects.toMatchObject(refusal);
    await expect(node.done).rejects.toMatchObject({ code: "TSO_WRONG_FORMAT", ...refusal });
  }
  expect(await readRows({ machines })).toEqual([1n, 2n, 3n]);
  expect(await readRows({ machines: edited })).toEqual([1n, 2n, 3n]);
});

test("a migration in a log of inputs runs again, and is not needed after the switch", async () => {
  const directory = unpackFixture(createRoot(), "migrated");
  const { version, state, commands } = MIGRATED;
  for (const ledger of [MIGRATED, defineMachine({ version, state, commands })]) {
    await using node = await startNode({ ...common, machines: { ledger }, directory });
    expect(await node.read(({ ledger }) => ledger.orders.values())).toEqual(["a", "b", "c"]);
    await node.waitFor(() => node.status().machines[0]?.canEditCommands);
  }
  expect(await listSequences(directory)).toBe("invoices\t1\t4\n");
});

test("offline commands refuse a replay that differs, unless its module accepts it", async () => {
  const root = createRoot();
  const directory = unpackInputs(root);
  const get = async (name: string, rest: string) => {
    const path = join(root, name);
    writeFileSync(path, `export { edited as machines } from ${JSON.stringify(MODULE)};${rest}`);
    const source = ["--data-dir", directory, "--machines", path];
    return runInProcess(["tables", "get", "ledger", "invoices", "c", ...source]);
  };
  expect(await get("refusing.mts", "")).toMatchObject({
    code: 1,
    stdout: "",
    stderr: expect.stringContaining('replication: "effects"'),
  });
  const accepted = await get("accepting.mts", 'export const replication = "effects";');
  expect(accepted.stdout).toBe('{"key":"c","row":{"$bigint":"-3"}}\n');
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

test("a cluster survives the loss of its majority", async () => {
  const root = createRoot();
  const peers = (await reservePorts(3)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
  const start = async (id: number, reuseConfirmationMs = 100) => {
    const directory = join(root, `${id}`);
    const oracle = { reuseConfirmationMs };
    const node = await startNode({ ...common, directory, id, peers, oracle });
    onTestFinished(() => node.close());
    return node;
  };
  permitCluster(join(root, "1"));
  const nodes = await Promise.all([start(1), start(2), start(3)]);
  for (const order of ["a", "b", "c"]) await nodes[0].machines.ledger.issue({ order });
  const before = await nodes[0].oracle.getTs();
  await Promise.all(nodes.map((node) => node.close()));

  const recover = (...args: string[]) =>
    runInProcess(["recover", "--data-dir", join(root, "1"), "--json", ...args]);
  const recovered = await recover("--nothing-is-missing");
  expect(JSON.parse(recovered.stdout)).toMatchObject({ machines: ["ledger"], sequences: 1 });

  const survivor = await start(1);
  expect(await survivor.machines.ledger.issue({ order: "b" })).toBe(2n);
  expect(await survivor.machines.ledger.issue({ order: "d" })).toBe(4n);
  expect(await survivor.machines.ledger.issue({ order: "e", key: "notes" })).toBe(1n);
  expect(await survivor.oracle.getTs()).toBeGreaterThan(before);
  await survivor.close();

  // A repeated run counts from the values before the first, and includes what was issued since.
  // The margin cannot cover a sequence that had no value then.
  expect((await recover("--skip", "10")).stderr).toMatch(/would not be raised.*"notes"/);
  expect((await recover("--skip", "10", "--allow-unlisted-keys")).code).toBe(0);
  // This start has no time of reuse, and finds the one that the recoveries have kept.
  const raised = await start(1, 0);
  expect(await raised.machines.ledger.issue({ order: "d" })).toBe(4n);
  expect(await raised.machines.ledger.issue({ order: "f" })).toBe(14n);
  expect(await raised.machines.ledger.issue({ order: "g", key: "notes" })).toBe(2n);
});

test("a member's log of inputs is recovered with the application's code", async () => {
  const directory = unpackFixture(createRoot(), "member");
  const recover = (...args: string[]) =>
    runInProcess(["recover", "--data-dir", directory, "--json", ...args]);
  expect((await recover("--nothing-is-missing")).code).toBe(2);
  const recovered = await recover("--nothing-is-missing", "--machines", MODULE);
  expect(JSON.parse(recovered.stdout)).toMatchObject({ machines: ["ledger"], sequences: 1 });
  expect((await recover("--skip", "10", "--machines", MODULE)).code).toBe(0);

  const peerListen = `127.0.0.1:${await reservePort()}`;
  await using node = await startNode({ ...common, directory, id: 1, peers: MEMBERS, peerListen });
  expect(await node.machines.ledger.issue({ order: "b" })).toBe(2n);
  expect(await node.machines.ledger.issue({ order: "d" })).toBe(14n);
  await node.waitFor(() => node.status().machines[0]?.canEditCommands);
});
