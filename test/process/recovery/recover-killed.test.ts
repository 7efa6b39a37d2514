/**
 * `tsoracle recover` on the files of this machine: killed at each step that decides which of the
 * old and the new ones a node can be started on, and repeated; and from the files of RocksDB.
 */

import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { openRocksdb } from "tsoracle/storage/rocksdb";
import { afterAll, beforeAll, expect, test } from "vitest";
import { frameCodec } from "../../../src/envelope/frame.ts";
import { takeBlocks } from "../../../src/oracle/blocks.ts";
import { commandCodec } from "../../../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { epochOf } from "../../../src/paxos/core/model/ballot.ts";
import type { LogStorage } from "../../../src/paxos/storage/log-storage.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";
import { ORIGIN, SURVIVOR, writeSurvivor } from "../../support/paxos/survivor.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { isMissing } from "../../support/tools.ts";

const processes = new Processes();
let root: string;
beforeAll(async () => {
  root = processes.directory();
  await write(await openWal({ directory: join(root, "wal"), node: SURVIVOR }));
});
afterAll(() => processes.end());

/** Five numbers of one sequence, the last entry undecided. */
async function write(storage: LogStorage): Promise<void> {
  const timing = { now: Date.now(), failoverAdvanceMs: 1_000, maxClockJumpMs: 1_000 };
  const epoch = epochOf(ORIGIN);
  const takeOver = { type: "take-over", epoch, ...timing, limits: DEFAULT_LIMITS } as const;
  await writeSurvivor(storage, {
    addresses: (await reservePorts(3)).map((port) => `127.0.0.1:${port}`),
    undecided: 1,
    commands: [
      commandCodec.encode(takeOver),
      takeBlocks({ key: "orders", count: 3 }),
      takeBlocks({ key: "orders", count: 2 }),
    ].map((command) => frameCodec.encode([{ channel: "oracle", command }])),
  });
}

async function sequences(directory: string): Promise<string> {
  const { stdout } = await processes.run(["seq", "list", "--data-dir", directory]);
  return stdout;
}

test.skipIf(isMissing("strace")).each([
  ["link", "ENGINE.sealed", 1, "old"],
  ["unlink", "ENGINE", 1, "old"],
  ["link", "ENGINE.moved", 1, "neither"],
  ["unlink", "ENGINE.sealed", 2, "neither"], // first, what a killed run has left
  ["link", "ENGINE", 2, "neither"], // first, the old one gets its other name
  ["unlink", "ENGINE.moved", 1, "new"],
] as const)(
  "killed before %s of %s (%i): %s can be used, and it can be repeated",
  async (call, name, when, state) => {
    const directory = join(processes.directory(), "node");
    cpSync(join(root, "wal"), directory, { recursive: true });
    const command = ["recover", "--data-dir", directory, "--skip", "10"];
    const strace = ["strace", "-f", "-qq", "-o", "/dev/null", "-P", join(directory, name)];
    const inject = ["-e", `trace=${call}`, "-e", `inject=${call}:signal=SIGKILL:when=${when}`];
    const killed = await processes.run(command, {
      wrapper: [...strace, ...inject],
      // strace counts the calls of each thread
      env: { UV_USE_IO_URING: "0", UV_THREADPOOL_SIZE: "1" },
    });
    expect(killed).toMatchObject({ signal: "SIGKILL", stderr: "" });

    const opened = await openWal({ directory, node: SURVIVOR }).catch(String);
    const voters = typeof opened === "string" ? 0 : opened.configuration?.members.length;
    const states: Record<number, string> = { 3: "old", 1: "new" };
    expect(states[voters ?? 0] ?? "neither").toBe(state);
    if (typeof opened === "string") expect(opened).toContain("is being recovered: run");
    else await opened.close();

    expect(await processes.run(command)).toMatchObject({ code: 0, stderr: "" });
    expect(await sequences(directory)).toBe("orders\t0\t15\n");
  },
);

test("recovery converts RocksDB files to the wal engine, and reports it", async () => {
  const directory = join(processes.directory(), "node");
  const storage: unknown = await openRocksdb({ directory, node: SURVIVOR }); // of the package
  await write(storage as LogStorage);
  const ended = await processes.run(["recover", "--data-dir", directory, "--skip", "10"]);
  expect(ended).toMatchObject({ code: 0, stderr: "" });
  expect(ended.stdout).toContain("start this node with --storage wal instead of rocksdb");
  expect(readFileSync(join(directory, "ENGINE"), "utf8")).toContain("engine wal");
  expect(await sequences(directory)).toBe("orders\t0\t15\n");
});

test("an export of the survivor has the numbers of its undecided entry", async () => {
  const file = join(root, "oracle.export");
  const imported = join(root, "imported");
  await processes.run(["export", "--data-dir", join(root, "wal"), file]);
  await processes.run(["import", file, "--nothing-is-missing", "--data-dir", imported]);
  expect(await sequences(imported)).toBe("orders\t0\t5\n");
});
