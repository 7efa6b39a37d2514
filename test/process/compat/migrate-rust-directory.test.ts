/** `tsoracle serve file` on the directory of a server of the original tsoracle. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { denseFile, leasesFile, stateFile } from "../../support/oracle/original-server.ts";
import { Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
const cleanups: (() => unknown)[] = [];
afterAll(async () => {
  for (const clean of cleanups.reverse()) await clean();
  await processes.end();
});

const BIG = 2n ** 64n - 10n;
const HOLDER = new TextEncoder().encode("holder");

/** Creates the data directory of a Rust tsoracle server that has just stopped. */
function originalDirectory(): { readonly directory: string; readonly highWater: number } {
  const directory = join(processes.directory(), "tsoracle-data");
  const now = Date.now();
  const highWater = now + 300_000;
  const lease = { id: highWater - 5, holder: HOLDER, holderEpoch: 4n, bound: highWater };
  mkdirSync(directory);
  writeFileSync(join(directory, "LOCK"), "");
  writeFileSync(join(directory, "state"), stateFile(highWater));
  writeFileSync(
    join(directory, "dense"),
    denseFile([
      ["orders", 7n],
      ["Köln", BIG],
    ]),
  );
  writeFileSync(
    join(directory, "leases"),
    leasesFile([{ ...lease, ttlMs: 300_000, expiresAtMs: now + 290_000, isSuperseded: false }]),
  );
  return { directory, highWater };
}

function serve(directory: string): readonly string[] {
  return ["serve", "file", "--state-dir", directory, "--listen", "127.0.0.1:0"];
}

function connect(endpoint: string): OracleClient {
  const client = OracleClient.connect([endpoint], { deadlineMs: 60_000 });
  cleanups.push(() => client.close());
  return client;
}

function contentsOf(directory: string): unknown {
  return readdirSync(directory).map((name) => [
    name,
    readFileSync(join(directory, name)).toString("latin1"),
  ]);
}

test("the new server continues its sequences and leases, with higher timestamps", async () => {
  const { directory, highWater } = originalDirectory();
  const server = processes.start(serve(directory));
  const client = connect(await server.serving());
  expect(server.stderr).toContain(
    `took over ${directory} from Rust tsoracle: 2 sequences, 1 lease, high water ${highWater} ms.`,
  );
  expect(await client.getSeq("orders")).toMatchObject({ start: 7n });
  expect(await client.getSeq("Köln", 9)).toMatchObject({ start: BIG });
  expect(Number((await client.getTs()) >> 18n)).toBeGreaterThan(highWater);
  const lease = await client.acquireLease(HOLDER, { ttlMs: 300_000, holderEpoch: 4n });
  expect(lease.id).toBe(BigInt(highWater - 5));
  await server.stop();
  expect(readFileSync(join(directory, "state"), "utf8")).toMatch(
    /^tsoracle for Node\.js has taken/,
  );

  // later starts need no other command
  const again = processes.start(serve(directory), { env: { PATH: "" } });
  expect(await connect(await again.serving()).getSeq("orders")).toMatchObject({ start: 8n });
});

test("a Rust directory is refused unchanged while its server runs, or without `flock`", async () => {
  const { directory } = originalDirectory();
  const before = contentsOf(directory);
  const lock = join(directory, "LOCK");
  const old: ChildProcess = spawn("flock", ["-n", "-x", lock, "cat"], { stdio: "pipe" });
  old.stdin?.write("held");
  if (old.stdout !== null) await once(old.stdout, "data");
  expect(await processes.run(serve(directory))).toMatchObject({
    code: 1,
    stdout: "",
    stderr: expect.stringContaining(`TSO_LOCKED: ${lock} `),
  });
  old.stdin?.end();
  await once(old, "close");
  expect(await processes.run(serve(directory), { env: { PATH: "" } })).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(
      "the command `flock` is missing; install the package util-linux",
    ),
  });
  expect(contentsOf(directory)).toEqual(before);
});

test("a Rust directory fresh from `init`, with any time, is served without --accept-clock-jump", async () => {
  const directory = processes.directory();
  writeFileSync(join(directory, "state"), stateFile(500));
  const server = processes.start(serve(directory));
  expect(await connect(await server.serving()).getSeq("orders")).toMatchObject({ start: 0n });
});

test("a damaged file is refused, with its name and the offset, and nothing is changed", async () => {
  const { directory } = originalDirectory();
  const path = join(directory, "dense");
  const bytes = readFileSync(path);
  writeFileSync(path, bytes.subarray(0, 30));
  const before = contentsOf(directory);
  expect(await processes.run(serve(directory))).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(`${path} at byte 26: .*checksum`),
  });
  expect(contentsOf(directory)).toEqual(before);
});

test.each(["takeover/kept", "takeover/sealed", "takeover/written"])(
  "killed at %s, the next start finishes",
  async (site) => {
    const { directory } = originalDirectory();
    const killed = await processes.run([...serve(directory), "--enable-failpoints"], {
      env: { TSORACLE_FAILPOINTS: `${site}=kill` },
    });
    expect(killed).toMatchObject({ signal: "SIGKILL", stdout: "" });
    const server = processes.start(serve(directory));
    expect(await connect(await server.serving()).getSeq("orders")).toMatchObject({ start: 7n });
    expect(server.stderr).toContain("from Rust tsoracle: 2 sequences, 1 lease, high water");
  },
);
