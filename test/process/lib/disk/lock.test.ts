/** The lock of a directory, between real processes: `docs/internals/storage.md`. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, stat, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { Worker } from "node:worker_threads";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { lockDirectory } from "../../../../src/lib/disk/lock.ts";
import { lockByFile } from "../../../../src/lib/disk/lock-file.ts";
import { fileDriver } from "../../../../src/oracle/drivers/file.ts";
import { isNightly } from "../../../support/seeds.ts";

const HOLDER = fileURLToPath(
  new URL("../../../support/processes/programs/lock-holder.mjs", import.meta.url),
);
const BUILT_LOCK = new URL("../../../../dist/lib/disk/lock.js", import.meta.url).href;

type How = "lock" | "driver";

interface Contender {
  readonly process: ChildProcess;
  /** Tries to take the directory. Returns "holds", or the code of the error. */
  attempt(): Promise<string>;
}

interface Started {
  readonly process: ChildProcess;
  /** What its first attempt returned. */
  readonly met: string;
}

let parent: string;
const running = new Set<ChildProcess>();

beforeAll(async () => {
  parent = await mkdtemp(join(tmpdir(), "tsoracle-lock-"));
});
afterEach(async () => {
  await Promise.all([...running].map(kill));
});
afterAll(async () => {
  await rm(parent, { recursive: true });
});

describe("of two processes that lock one directory concurrently", () => {
  // Each pair starts a process, so a test has few enough to end in time on a busy machine.
  const pairs = isNightly ? 10 : 4;
  const rounds = (how: How, count: number) =>
    Array.from({ length: count }, (_, round) => ({ how, round: round + 1 }));
  test.each([...rounds("lock", isNightly ? 20 : 1), ...rounds("driver", isNightly ? 2 : 1)])(
    "exactly one wins each time, though the one before it was killed ($how, round $round)",
    async ({ how }) => {
      const directory = await newDirectory();
      let rivals = [await contender(how, directory), await contender(how, directory)];
      for (let pair = 1; pair <= pairs; pair++) {
        // the next rival starts while these two compete
        const next = contender(how, directory);
        const met = await Promise.all(rivals.map((rival) => rival.attempt()));
        expect(met.toSorted(), `pair ${pair}`).toEqual(["TSO_LOCKED", "holds"]);
        const [winner, loser] = met[0] === "holds" ? rivals : rivals.toReversed();
        if (winner === undefined || loser === undefined) throw new Error("two compete");
        await kill(winner.process);
        rivals = [loser, await next];
      }
    },
  );

  test("exactly one wins, also where the directory is still to be made", async () => {
    const directory = await newDirectory();
    for (let pair = 1; pair <= (isNightly ? 10 : 3); pair++) {
      const missing = join(directory, `${pair}`, "to", "be", "made");
      const started = await Promise.all([start("driver", missing), start("driver", missing)]);
      expect(started.map(({ met }) => met).sort(), `pair ${pair}`).toEqual(["TSO_LOCKED", "holds"]);
      await Promise.all(started.map(({ process }) => kill(process)));
    }
  });
});

describe("a directory that a process holds", () => {
  test.each<How>(["lock", "driver"])(
    "is refused to every other, however it is named, and free the moment that process is killed (%s)",
    async (how) => {
      const directory = await newDirectory();
      const alias = `${directory}-alias`;
      await symlink(directory, alias);
      const names = [
        directory,
        alias,
        `${directory}/`,
        join(directory, "..", directory.slice(parent.length + 1)),
      ];
      for (const [index, name] of names.entries()) {
        const holder = await start(how, name);
        expect(holder.met).toBe("holds");
        for (const other of names) {
          expect(
            await codeOf(fileDriver({ directory: other, create: true, segmentBytes: 4_096 })),
            `${other} while ${name} is held`,
          ).toBe("TSO_LOCKED");
          expect(await codeOf(lockDirectory(other))).toBe("TSO_LOCKED");
        }
        await kill(holder.process);
        const next = names[(index + 1) % names.length] ?? name;
        await (await lockDirectory(next)).release();
      }
    },
  );

  test("names itself in the refusal", async () => {
    const directory = await newDirectory();
    await start("driver", directory);
    await expect(fileDriver({ directory })).rejects.toThrow(
      `TSO_LOCKED: ${directory} is in use by another process`,
    );
  });

  test("is refused within the process that holds it, until it is released", async () => {
    const directory = await newDirectory();
    const other = await newDirectory();
    const lock = await lockDirectory(directory);
    expect(await codeOf(lockDirectory(directory))).toBe("TSO_LOCKED");
    await (await lockDirectory(other)).release();
    expect((await start("lock", directory)).met).toBe("TSO_LOCKED");
    await lock.release();
    expect((await start("lock", directory)).met).toBe("holds");
  });

  test("says that this process holds it, also to another thread and copy of the package", async () => {
    const directory = await newDirectory();
    const lock = await lockDirectory(directory);
    await expect(lockDirectory(directory)).rejects.toThrow("already open in this process");
    const built = await import(BUILT_LOCK);
    await expect(built.lockDirectory(directory)).rejects.toThrow("already open in this process");
    const worker = new Worker(
      `import(${JSON.stringify(BUILT_LOCK)}).then((built) => built.lockDirectory(${JSON.stringify(directory)}))
        .then(() => "holds", String).then((met) => require("node:worker_threads").parentPort.postMessage(met))`,
      { eval: true },
    );
    const [met] = await once(worker, "message");
    expect(met).toContain(process.platform === "linux" ? "in this process" : "another thread");
    await lock.release();
    await start("lock", directory);
    await expect(lockDirectory(directory)).rejects.toThrow("in use by another process");
  });

  test("is released when its driver is closed", async () => {
    const directory = await newDirectory();
    const driver = await fileDriver({ directory, create: true, segmentBytes: 4_096 });
    expect((await start("driver", directory)).met).toBe("TSO_LOCKED");
    await driver.close();
    expect((await start("driver", directory)).met).toBe("holds");
  });

  test("does not keep the process alive", async () => {
    const { process } = await start("lock", await newDirectory());
    process.stdin?.end();
    expect(await once(process, "exit")).toEqual([0, null]);
  });
});

// Some releases of Node fill an abstract name up with zeros and some do not: to the kernel these
// would be two locks on one directory.
test.runIf(process.platform === "linux")(
  "a lock's name fills the socket address, so that it is the same in every release of Node",
  async () => {
    const directory = await newDirectory();
    const { dev, ino } = await stat(directory, { bigint: true });
    const lock = await lockDirectory(directory);
    const names = (await readFile("/proc/net/unix", "utf8"))
      .split("\n")
      .map((line) => line.slice(line.indexOf("@")));
    await lock.release();
    const own = names.filter((name) => name.replaceAll("@", "") === `tsoracle/lock/${dev}/${ino}`);
    expect(own.map((name) => name.length)).toEqual([108]);
  },
);

test.runIf(process.platform === "linux")(
  "a lock file is refused where the flags of an exclusive open are ignored",
  async () => {
    expect(await codeOf(lockByFile(await newDirectory(), "win32"))).toBe("TSO_STORAGE");
  },
);

test("a directory that does not exist cannot be held", async () => {
  await expect(lockDirectory(join(parent, "missing"))).rejects.toMatchObject({ code: "ENOENT" });
});

async function start(how: How, directory: string): Promise<Started> {
  const { process, attempt } = await contender(how, directory);
  return { process, met: await attempt() };
}

/** A process that has loaded what it needs, and has not touched the directory. */
async function contender(how: How, directory: string): Promise<Contender> {
  const child = spawn(process.execPath, [HOLDER, how, directory], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  running.add(child);
  child.once("exit", () => running.delete(child));
  const lines = createInterface(child.stdout);
  const nextLine = async (): Promise<string> => String((await once(lines, "line"))[0]);
  await nextLine();
  return {
    process: child,
    attempt: () => {
      const answer = nextLine();
      child.stdin.write("\n");
      return answer;
    },
  };
}

/** Returns once the process is gone. */
async function kill(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  child.kill("SIGKILL");
  await once(child, "exit");
}

async function codeOf(work: Promise<unknown>): Promise<string> {
  return work.then(
    () => "none",
    (error: unknown) => (error instanceof OracleError ? error.code : String(error)),
  );
}

function newDirectory(): Promise<string> {
  return mkdtemp(join(parent, "data-"));
}
