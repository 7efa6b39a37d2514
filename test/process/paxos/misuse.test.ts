/**
 * Real nodes that are started wrong, or on a disk that does not take what they write: each is told
 * so in a sentence, and no data is damaged.
 */
import { spawnSync } from "node:child_process";
import { chmodSync, chownSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { contentsOf } from "../../support/disk/contents.ts";
import { copyDirectory } from "../../support/disk/copy-directory.ts";
import { type LogProcess, LogProcesses } from "../../support/processes/log-processes.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { isNightly } from "../../support/seeds.ts";

/** Someone leads within a second. */
const SOON = { electionTicks: 50 };

let processes: LogProcesses;
let ports: readonly number[];
let peers: string;

beforeEach(async () => {
  processes = new LogProcesses();
  ports = await reservePorts(4);
  peers = listOf([1, 2, 3]);
});
afterEach(() => processes.end());

function addressOf(node: number): string {
  return `127.0.0.1:${ports[node - 1]}`;
}

function listOf(nodes: readonly number[]): string {
  return nodes.map((node) => `${node}=${addressOf(node)}`).join(",");
}

function start(
  node: number,
  options: Partial<Parameters<LogProcesses["start"]>[0]> = {},
  how?: { readonly uid: number },
): LogProcess {
  return processes.start(
    {
      node,
      peers,
      listen: addressOf(node),
      directory: processes.directory(node),
      segmentBytes: 65_536,
      core: SOON,
      ...options,
    },
    how,
  );
}

async function startThree(): Promise<readonly [LogProcess, LogProcess, LogProcess]> {
  const nodes = [start(1), start(2), start(3)] as const;
  await processes.apply(nodes, "before");
  for (const node of nodes) expect(await node.commands()).toEqual(["before"]);
  return nodes;
}

/** The cluster continues unaffected. */
async function expectProgress(nodes: readonly LogProcess[]): Promise<void> {
  await processes.apply(nodes, "after");
  for (const node of nodes) expect(await node.commands()).toEqual(["before", "after"]);
}

describe("a node of a cluster that is formed", () => {
  test("exits with the reason and the remedy if its disk was wiped, and the others continue", async () => {
    const [one, two, three] = await startThree();
    await three.kill();
    rmSync(processes.directory(3), { recursive: true });
    const again = start(3);
    expect(await again.ended).toMatchObject({ code: 1 });
    expect(again.stderr).toMatch(
      /^TSO_INVALID_OPTION: node 3 .*another disk.* [0-9a-f]{32}\b.*--join.*\n$/,
    );
    await expectProgress([one, two]);
  });

  test("is ignored on the disk of another cluster, and both sides report the mismatch", async () => {
    const [one, two, three] = await startThree();
    await three.kill();
    const other = start(3, {
      peers: listOf([3]),
      init: true,
      directory: processes.directory("other"),
    });
    await processes.apply([other], "elsewhere");
    await other.kill();
    const stranger = start(3, { directory: processes.directory("other") });
    await processes.until("it says so", () =>
      stranger.findLine(/differs from the cluster's members and is ignored/),
    );
    await processes.until("a member says so", () =>
      one.findLine(/belongs to cluster [0-9a-f]{32}, but node 3 .* to cluster [0-9a-f]{32}/),
    );
    await expectProgress([one, two]);
    expect(await stranger.commands()).toEqual(["elsewhere"]);
    await stranger.kill();
    await expectProgressWith([one, two, start(3)]);
  });

  test.runIf(isNightly)("a second process on its directory ends immediately", async () => {
    const nodes = await startThree();
    const second = start(3);
    expect(await second.ended).toMatchObject({ code: 1 });
    expect(second.stderr).toMatch(/^TSO_LOCKED: .*3\/log is in use by another process/);
    await expectProgress(nodes);
  });

  test.runIf(isNightly)(
    "a second process on a copy of its directory, at the same address, ends immediately",
    async () => {
      const nodes = await startThree();
      copyDirectory(processes.directory(3), processes.directory("copy"));
      const second = start(3, { directory: processes.directory("copy") });
      expect(await second.ended).toMatchObject({ code: 1 });
      expect(second.stderr).toMatch(/^TSO_INVALID_OPTION: .*127\.0\.0\.1:\d+.*EADDRINUSE/);
      await expectProgress(nodes);
    },
  );

  test("a second process on a copy of its directory, at another address: both are refused, and named, and the others continue", async () => {
    const [one, two, three] = await startThree();
    await processes.until("a node leads", () => one.leads || two.leads || three.leads);
    await three.kill();
    copyDirectory(processes.directory(3), processes.directory("copy"));
    start(3);
    start(3, { directory: processes.directory("copy"), listen: addressOf(4) });
    await processes.until("it is found out", () =>
      one.findLine(/^two processes run as node 3 .*refuses both until one of them is stopped/),
    );
    await expectProgress([one, two]);
  });

  test("keeps the stored membership if it is started with another peer list, and reports it", async () => {
    const [one, two, three] = await startThree();
    await three.kill();
    const again = start(3, { peers: listOf([1, 3, 4]) });
    await processes.until("it says so", () =>
      again.findLine(/the peer list differs from the cluster's members and is ignored/),
    );
    await expectProgress([one, two, again]);
  });

  test("started under another node's id is refused by its own files", async () => {
    const [one, two, three] = await startThree();
    await three.kill();
    const before = contentsOf(processes.directory(3));
    const wrong = start(4, { peers: listOf([1, 2, 4]), directory: processes.directory(3) });
    expect(await wrong.ended).toMatchObject({ code: 1 });
    expect(wrong.stderr).toMatch(
      /^TSO_WRONG_FORMAT: .* belongs to node 3, but this is node 4: use this node's own directory\n$/,
    );
    expect(contentsOf(processes.directory(3))).toEqual(before);
    await expectProgressWith([one, two, start(3)]);
  });
});

async function expectProgressWith(nodes: readonly LogProcess[]): Promise<void> {
  await processes.apply(nodes, "with all");
  for (const node of nodes) expect(await node.commands()).toContain("with all");
}

test("nodes with different peer lists report both, and form a cluster only once they agree", async () => {
  const one = start(1);
  const two = start(2);
  const wrong = start(3, { peers: listOf([1, 3, 4]) });
  await processes.until("node 1 says so", () => one.findLine(/has a different peer list/));
  await processes.until("node 3 says so", () => wrong.findLine(/has a different peer list/));
  expect(
    one.findLine(/has a different peer list/)?.detail ??
      one.findLine(/has a different peer list/)?.text,
  ).toContain(listOf([1, 3, 4]));
  await wrong.kill();
  await processes.apply([one, two, start(3)], "formed");
});

describe("a disk that rejects writes", () => {
  const UNPRIVILEGED_ID = 65_534;
  const isRoot = process.getuid?.() === 0;
  const mayRun =
    !isRoot ||
    spawnSync(process.execPath, ["--version"], { uid: UNPRIVILEGED_ID, cwd: "/" }).status === 0;

  test.skipIf(!mayRun)(
    "a directory that may not be written: refused with its name, and nothing is changed",
    async () => {
      const [one, two, three] = await startThree();
      await three.kill();
      const directory = processes.directory(3);
      const before = contentsOf(directory);
      const files = readdirSync(directory, { recursive: true, withFileTypes: true }).map(
        ({ parentPath, name }) => join(parentPath, name),
      );
      for (const path of [processes.root, directory, ...files]) {
        if (isRoot) chownSync(path, UNPRIVILEGED_ID, UNPRIVILEGED_ID);
      }
      const log = join(directory, "log");
      chmodSync(log, 0o555);
      const refused = start(3, {}, ...(isRoot ? [{ uid: UNPRIVILEGED_ID }] : []));
      expect(await refused.ended).toMatchObject({ code: 1 });
      chmodSync(log, 0o755);
      expect(refused.stderr).toMatch(
        /^TSO_STORAGE: the disk under .*3\/log failed: EACCES: permission denied/,
      );
      expect(contentsOf(directory)).toEqual(before);
      await expectProgressWith([one, two, start(3)]);
    },
  );

  function mounted(path: string, options: string): boolean {
    return spawnSync("mount", ["-t", "tmpfs", "-o", options, "tmpfs", path]).status === 0;
  }
  const probe = new LogProcesses();
  const mayMount = mounted(probe.root, "size=1m");
  if (mayMount) spawnSync("umount", [probe.root]);
  rmSync(probe.root, { recursive: true });

  test.skipIf(!mayMount)(
    "a leader hands over as its disk fills, exits when it is full, and catches up once there is space",
    async () => {
      const disk = processes.directory(1);
      spawnSync("mkdir", [disk]);
      expect(mounted(disk, "size=3m")).toBe(true);
      try {
        const small = {
          directory: join(disk, "data"),
          diskRoom: { lowBytes: 1_500_000, noneBytes: 500_000 },
        };
        const nodes = [start(1, small), start(2), start(3)] as const;
        const [one, two, three] = nodes;
        await processes.apply(nodes, "before");
        for (const node of nodes) expect(await node.commands()).toEqual(["before"]);
        writeFileSync(join(disk, "filler"), Buffer.alloc(2_000_000));
        await processes.until("it is seen", () =>
          one.findLine(/the disk is nearly full: only small entries are accepted/),
        );
        await processes.until("another leads", () => two.leads || three.leads);
        await processes.apply([two, three], "after");
        // Another program fills the disk; the node continues until it must write where there
        // is nothing left.
        spawnSync("sh", ["-c", `cat /dev/zero > ${join(disk, "filler")}`]);
        await processes.until("that is seen", () =>
          one.findLine(/the disk is full: this node still votes/),
        );
        for (let count = 0; count < 5; count++) await processes.apply([two, three], "more");
        expect(one.stderr).toBe("");
        await one.kill();
        const full = start(1, small);
        expect(await full.ended).toMatchObject({ code: 1 });
        expect(full.stderr).toMatch(
          /^TSO_STORAGE: the disk under .* failed: ENOSPC: no space left on device, write/,
        );
        rmSync(join(disk, "filler"));
        const again = start(1, small);
        expect(await again.commands()).toEqual([
          "before",
          "after",
          ...Array.from({ length: 5 }, () => "more"),
        ]);
      } finally {
        await processes.stopAll();
        spawnSync("umount", [disk]);
      }
    },
  );
});
