/**
 * The lock that is in a directory: it keeps out processes that do not see each other's other lock,
 * as in two containers on one volume.
 */
import { type ChildProcess, execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { afterEach, describe, expect, test } from "vitest";
import { createJournal } from "../../../../src/lib/disk/journal.ts";
import { lockInside } from "../../../../src/lib/disk/lock-inside.ts";
import { LockSocket } from "../../../../src/lib/disk/lock-socket.ts";
import { nodeDisk } from "../../../../src/lib/disk/node-disk.ts";
import { initFileDirectory } from "../../../../src/oracle/drivers/file.ts";
import { checkRocksBinding } from "../../../../src/paxos/storage/rocksdb/thread.ts";
import { permitCluster } from "../../../support/first-start.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";

const HOLDER = fileURLToPath(
  new URL("../../../support/processes/programs/lock-holder.mjs", import.meta.url),
);
/** Runs a command in a network namespace of its own, which has no other device than `lo`. */
const ELSEWHERE = ["unshare", "-n", "sh", "-c", 'ip link set lo up && exec "$0" "$@"'];
const hasNamespaces = ((): boolean => {
  try {
    execFileSync("unshare", ["-n", "ip", "link", "set", "lo", "up"], { stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
})();
/** It is installed, and runs on this processor. */
const hasRocksdb = await checkRocksBinding().then(
  () => true,
  () => false,
);

const processes = new Processes();
const contenders = new Set<ChildProcess>();
afterEach(async () => {
  await Promise.all([...contenders].map(kill));
  await processes.end();
});

async function kill(child: ChildProcess): Promise<void> {
  contenders.delete(child);
  child.kill("SIGKILL");
  await once(child, "exit");
}

describe.runIf(process.platform === "linux")("the lock in a directory", () => {
  test("is held by at most one of 20 competing processes, and is free once that one is killed", async () => {
    const directory = processes.directory();
    const all = await Promise.all(
      Array.from({ length: 20 }, async () => {
        const child = spawn(process.execPath, [HOLDER, "inside", directory], {
          stdio: ["pipe", "pipe", "inherit"],
        });
        contenders.add(child);
        const lines = createInterface(child.stdout);
        const next = async (): Promise<string> => String((await once(lines, "line"))[0]);
        await next();
        return {
          child,
          attempt: (): Promise<string> => {
            const answer = next();
            child.stdin.write("\n");
            return answer;
          },
        };
      }),
    );
    let left = all;
    for (let round = 1; round <= 50 && left.length > 1; round++) {
      const met = await Promise.all(left.map(({ attempt }) => attempt()));
      const holders = left.filter((_, index) => met[index] === "holds");
      expect(holders.length, `round ${round}`).toBeLessThanOrEqual(1);
      expect(met.filter((each) => each === "TSO_LOCKED").length).toBe(left.length - holders.length);
      for (const { child } of holders) await kill(child);
      left = left.filter((each) => !holders.includes(each));
    }
    expect(await left[0]?.attempt()).toBe("holds");
    expect(readdirSync(directory)).toHaveLength(1);
  });

  test("is found under any path, also one that is too long for a socket", async () => {
    const directory = join(processes.directory(), "a".repeat(100), "b".repeat(100));
    mkdirSync(directory, { recursive: true });
    const lock = await lockInside(directory);
    expect(lock.warnings).toEqual([]);
    await expect(lockInside(`${directory}/`)).rejects.toMatchObject({ code: "TSO_LOCKED" });
    await lock.release();
    expect(readdirSync(directory)).toEqual([]);
  });

  test("does not count as content of the directory, which can be deleted after a kill", async () => {
    const directory = join(processes.directory(), "data");
    mkdirSync(directory);
    const lock = await lockInside(directory);
    expect(readdirSync(directory)).toHaveLength(1);
    expect(await nodeDisk.list(directory)).toEqual([]);
    await expect(nodeDisk.removeDirectory(directory)).rejects.toMatchObject({ code: "ENOTEMPTY" });
    await lock.release();
    await leaveSocket(directory, "abcdef");
    await nodeDisk.removeDirectory(directory);
    expect(existsSync(directory)).toBe(false);
  });

  test("warns where no socket can be made", async () => {
    const path = processes.directory();
    const place = join(path, "missing");
    const socket = await LockSocket.publish({ path, place, boot: "abcdef" });
    expect(socket.name).toBeUndefined();
    expect(socket.warnings).toEqual([
      expect.stringMatching(/^cannot use a lock socket in .*\(E[A-Z]+\)/),
    ]);
    await socket.release();
  });

  test("taking over another machine's lock waits, and stops the previous writer", async () => {
    const directory = processes.directory();
    const first = await createJournal({ disk: nodeDisk, directory }, CONTENT);
    // what another machine sees: a socket that refuses, with the name of another boot
    const [own = ""] = readdirSync(directory).filter((name) => name.endsWith(".tmp"));
    await leaveSocket(directory, "abcdef");
    const begun = performance.now();
    const second = await lockInside(join(directory, ".")).catch(String);
    expect(second).toMatch(/^OracleError: TSO_LOCKED: .* in another container/);
    renameSync(join(directory, own), join(processes.directory(), own));
    const third = await lockInside(directory);
    expect(third.warnings).toEqual([expect.stringContaining("did not close it")]);
    expect(readdirSync(directory).filter((name) => name.includes("abcdef"))).toHaveLength(1);
    await third.beginWriting?.();
    expect(performance.now() - begun).toBeGreaterThan(2_900);
    expect(readdirSync(directory).filter((name) => name.includes("abcdef"))).toEqual([]);
    await expect(first.append(CONTENT)).rejects.toMatchObject({
      code: "TSO_LOCKED",
      message: expect.stringContaining("was removed"),
    });
    await third.release();
    await first.close();
  });
});

/** Runs a command with the view of /proc that systemd's `ProcSubset=pid` gives it. */
const WITHOUT_BOOT_ID = [
  "-m",
  "sh",
  "-c",
  'mount -t proc -o subset=pid proc /proc && exec "$0" "$@"',
];

test.runIf(spawnSync("unshare", [...WITHOUT_BOOT_ID, "true"]).status === 0)(
  "without a boot ID, a server treats the socket of an earlier server as another machine's",
  async () => {
    const args = await initialise("file", processes.directory());
    const options = { wrapper: ["unshare", ...WITHOUT_BOOT_ID] };
    const first = processes.start(args, options);
    await first.serving();
    await first.kill();
    const second = processes.start(args, options);
    await second.serving();
    expect((await second.stop()).stderr).toContain("did not close it");
  },
);

const node =
  (engine: string) =>
  (directory: string, [port, serves]: readonly number[]) => [
    ...["serve", "paxos", "--data-dir", directory, "--node-id", "1"],
    ...["--peers", `1=127.0.0.1:${port}`, "--tso-peers", `1=127.0.0.1:${serves}`],
    ...["--storage", engine],
  ];
const SERVE = {
  file: (directory: string): readonly string[] => ["serve", "file", "--state-dir", directory],
  wal: node("wal"),
  rocksdb: node("rocksdb"),
};

/** Returns the arguments of every start. */
async function initialise(kind: keyof typeof SERVE, directory: string): Promise<readonly string[]> {
  if (kind === "file") await initFileDirectory({ directory });
  else permitCluster(directory);
  const ports = await reservePorts(2);
  return [...SERVE[kind](directory, ports), "--listen", `127.0.0.1:${ports[1]}`];
}

describe.runIf(hasNamespaces)("of two servers in network namespaces of their own", () => {
  test.each(["file", "wal", ...(hasRocksdb ? ["rocksdb" as const] : [])] as const)(
    "the second is refused, and serves immediately when the first is killed (%s)",
    async (kind) => {
      const directory = join(processes.directory(), "data");
      const args = await initialise(kind, directory);
      const first = processes.start(args, { wrapper: ELSEWHERE });
      await first.leading();
      expect(await processes.run(args, { wrapper: ELSEWHERE })).toMatchObject({
        code: 1,
        stderr: expect.stringContaining("by another process, possibly in another container"),
      });
      await first.kill();
      const next = processes.start(args, { wrapper: ELSEWHERE });
      await next.leading();
      expect(next.stderr).not.toContain('"level":"warn"');
      expect(await next.stop()).toMatchObject({ code: 0 });
      expect(socketsIn(directory)).toEqual([]);
    },
  );
});

test.runIf(process.platform === "linux").each(["file", "wal"] as const)(
  "a server exits when its lock is removed, as in a takeover by another machine (%s)",
  async (kind) => {
    const directory = join(processes.directory(), "data");
    const server = processes.start(await initialise(kind, directory));
    await server.leading();
    const log = kind === "file" ? directory : join(directory, "log");
    for (const name of socketsIn(directory)) rmSync(join(log, name));
    expect(await server.ended).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^error: .*TSO_LOCKED: .*\.tmp was removed: /m),
    });
  },
);

test.runIf(process.platform === "linux").each(["file", "wal"] as const)(
  "a server removes the socket that a killed one has left (%s)",
  async (kind) => {
    const directory = join(processes.directory(), "data");
    const args = await initialise(kind, directory);
    const killed = processes.start(args);
    await killed.leading();
    await killed.kill();
    expect(socketsIn(directory)).toHaveLength(1);
    const next = processes.start(args);
    await next.serving();
    await next.stop();
    expect(socketsIn(directory)).toEqual([]);
  },
);

const CONTENT = { meta: Uint8Array.of(1), ops: [] };

function socketsIn(directory: string): readonly string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isSocket())
    .map(({ name }) => name);
}

/** Leaves the socket of a process that was killed, on a machine of this boot. */
async function leaveSocket(directory: string, boot: string): Promise<void> {
  const server = createServer();
  const path = join(directory, "unnamed");
  await new Promise<void>((resolve) => server.listen(path, resolve));
  const name = join(directory, `wal-ff${boot}00000000.tmp`);
  renameSync(path, name); // closing the server would delete it
  await new Promise((resolve) => server.close(resolve));
  const socket = connect(name);
  const [error] = await once(socket, "error");
  expect(error).toMatchObject({ code: "ECONNREFUSED" });
}
