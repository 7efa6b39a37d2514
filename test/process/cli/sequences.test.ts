/** Moving many sequences: `seq list` on one server, `seq init --from` on another. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { exportBytes } from "../../../src/oracle/portable.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { runInProcess } from "../../support/in-process.ts";
import { addressOf, granted, serve as serveHere } from "../../support/oracle/served.ts";
import { OracleCluster } from "../../support/processes/oracle-cluster.ts";
import { type Ended, Processes, type Server } from "../../support/processes/server-process.ts";
import { isNightly } from "../../support/seeds.ts";
import { until } from "../../support/until.ts";
import { RawClient } from "../../support/wire/raw-client.ts";

const processes = new Processes();
const ends: (() => unknown)[] = [];
afterAll(async () => {
  for (const end of ends.splice(0)) await end();
  await processes.end();
});

const MANY = 5_000;

const serve = (args: readonly string[] = []): Promise<Server> =>
  processes.serve(processes.directory(), args);

function fileOf(text: string): string {
  const path = join(processes.directory(), "sequences");
  writeFileSync(path, text);
  return path;
}

/** Returns the arguments that initialise sequences from rows of a key and its next value. */
function initFrom(rows: string): readonly string[] {
  return ["init", "--from", fileOf(rows), "--values", "next"];
}

function seq(args: readonly string[], endpoints: string | readonly string[]): Promise<Ended> {
  const [verb = "", ...rest] = args;
  return runInProcess(["seq", verb, "--endpoints", [endpoints].flat().join(","), ...rest]);
}

async function listOf(endpoints: string | readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await seq(["list"], endpoints);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  return stdout;
}

test("a running server imports an export with a higher epoch, and its sequences stay fixed", async () => {
  const tables = new OracleTables();
  tables.change({ type: "fence", fence: epoch(9n) });
  tables.change({ type: "sequence", key: "invoices", first: 1n, next: 42n });
  const file = join(processes.directory(), "export");
  writeFileSync(file, Buffer.concat([...exportBytes(tables, 0)]));
  const { address } = await serve();
  expect(
    await runInProcess(["import", file, "--nothing-is-missing", "--endpoints", address]),
  ).toMatchObject({ code: 0 });
  expect(await seq(["init", "invoices", "--first", "1"], address)).toMatchObject({ code: 3 });
  expect(await seq(["next", "invoices"], address)).toMatchObject({ stdout: "42\n" });
});

describe("a file of sequences", () => {
  test("moves them to another server, once, whatever they grant there", async () => {
    const old = await serve();
    const next = await serve();
    const keys = ["orders", "-late", "a\tb\\n\r\n", "münchen"];
    for (const key of keys) {
      await seq(["init", "--first", "7", "--", key], old.address);
      await seq(["next", "-n", "5", "--", key], old.address);
    }
    const listed = await listOf(old.address);
    expect(listed).toBe(
      ["-late\t7\t12", "a\\tb\\\\n\\r\\n\t7\t12", "münchen\t7\t12", "orders\t7\t12", ""].join("\n"),
    );
    const from = ["init", "--from", fileOf(listed), "--values", "next"];
    expect(await seq(from, next.address)).toMatchObject({
      code: 0,
      stdout: "4 sequences: 4 set, 0 already set\n",
    });
    expect(await listOf(next.address)).toBe(listed.replaceAll("\t7\t", "\t12\t"));
    expect(await seq(["next", "orders"], next.address)).toMatchObject({ stdout: "12\n" });
    expect(await seq([...from, "--json"], next.address)).toMatchObject({
      code: 0,
      stdout: '{"sequences":4,"set":0,"before":4}\n',
    });
    expect(await seq(["peek", "orders"], next.address)).toMatchObject({ stdout: "13\n" });
  });

  test("changes nothing if one line cannot be carried out", async () => {
    const server = await serve(["--max-seq-keys", "3"]);
    await seq(["next", "used", "-n", "3"], server.address);
    await seq(["next", "taken"], server.address);
    const before = await listOf(server.address);
    const refused = async (text: string, code: number, reason: RegExp): Promise<void> => {
      expect(await seq(initFrom(text), server.address)).toMatchObject({
        code,
        stdout: "",
        stderr: expect.stringMatching(reason),
      });
      expect(await listOf(server.address)).toBe(before);
    };
    await refused(
      "new\t5\nused\t9\ntaken\t2\n",
      3,
      /line 2: "used" has already issued \[0, 3\), so it cannot start at 9\n.* line 3: "taken" .*\n2 of 3 lines were rejected, and nothing was changed\n$/,
    );
    await refused("new\t5\nnewer\t5\n", 3, /2 new sequences, .* 2 of at most 3 \(--max-seq-keys\)/);
    await refused(
      `new\t5\n${"k".repeat(129)}\t5\n`,
      2,
      /line 2: .*: invalid sequence key.* 129 bytes; the default limit is 128/,
    );
    await refused("new\t5\nnewer\n", 2, /line 2: the line has 1 column, but line 1 has 2/);
  });

  test("is checked against the limit of the leader, although a follower was asked", async () => {
    const leader = await serveHere({ limits: { maxKeys: 3 } });
    const follower = await serveHere({ memory: { leads: false } });
    ends.push(leader.close, follower.close);
    const endpoint = addressOf(leader.server);
    for (const key of ["a", "b"]) await seq(["next", key], endpoint);
    follower.driver.follow({ epoch: epoch(1n), endpoint });
    const from = initFrom("c\t5\nd\t5\n");
    expect(await seq(from, addressOf(follower.server))).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(/2 new sequences, .* 2 of at most 3 .* Nothing was changed/),
    });
    expect(leader.driver.view().sequenceCount).toBe(2);
  });

  test("needs --values if it is a counter table", async () => {
    const { address } = await serve();
    const from = ["init", "--from", fileOf("id,seq\na,88\n")];
    expect(await seq(from, address)).toMatchObject({ code: 2 });
    expect(await seq([...from, "--values", "last"], address)).toMatchObject({ code: 0 });
    expect(await seq(["next", "a"], address)).toMatchObject({ stdout: "89\n" });
  });

  test("is read from standard input, too", async () => {
    const { address } = await serve();
    const wrapper = ["sh", "-c", 'printf "a\\t5\\n" | "$0" "$@"'];
    const args = ["seq", "init", "--from", "-", "--values", "next", "--endpoints", address];
    expect(await processes.start(args, { wrapper }).ended).toMatchObject({
      code: 0,
      stdout: "1 sequence: 1 set, 0 already set\n",
    });
  });

  test("is imported completely by a second run if the server was killed during the first", async () => {
    const directory = processes.directory();
    const server = await processes.serve(directory);
    const text = Array.from({ length: MANY }, (_, index) => `key ${index}\t${index + 1}\n`).join(
      "",
    );
    const from = initFrom(text);
    const first = processes.run(["seq", ...from, "--timeout", "1s", "--endpoints", server.address]);
    await sequencesOf(server.address, 1);
    await server.kill();
    expect(await first).toMatchObject({
      code: 4,
      stdout: "",
      stderr: expect.stringContaining(
        `of ${MANY.toLocaleString("en-US")} sequences were set: run the same command again`,
      ),
    });
    const again = await processes.serve(directory);
    const { code, stdout, stderr } = await seq(from, again.address);
    const [, set, before] = / sequences: (\d+) set, (\d+) already set/.exec(stdout) ?? [];
    expect({ code, sum: Number(set) + Number(before) }, stderr).toEqual({ code: 0, sum: MANY });
    expect(Number(before)).toBeGreaterThan(0);
    expect(Number(set)).toBeGreaterThan(0);
    const lines = new Set((await listOf(again.address)).trimEnd().split("\n"));
    expect(lines.size).toBe(MANY);
    const expected = Array.from({ length: MANY }, (_, at) => `key ${at}\t${at + 1}\t${at + 1}`);
    expect(expected.filter((line) => !lines.has(line))).toEqual([]);
  });

  test.runIf(isNightly)(
    "is carried out by the next leader if the first one is killed in the middle",
    async () => {
      const cluster = await OracleCluster.start();
      ends.push(() => cluster.end());
      await cluster.waitForCatchUp();
      const text = Array.from({ length: MANY }, (_, index) => `key ${index}\t5\n`).join("");
      const moving = seq([...initFrom(text), "--timeout", "30s"], cluster.endpoints);
      const leader = await until("a node leads", () => cluster.leader());
      await until("the first sequence is set", async () =>
        ((await cluster.node(leader).status())?.sequences ?? 0) > 0 ? true : undefined,
      );
      cluster.signal(leader, "SIGKILL");
      expect(await moving).toMatchObject({
        code: 0,
        stdout: `${MANY.toLocaleString("en-US")} sequences: ${MANY} set, 0 already set\n`,
      });
      const lines = (await listOf(cluster.endpoints)).trimEnd().split("\n");
      expect(lines).toHaveLength(MANY);
      expect(lines.every((line) => line.endsWith("\t5\t5"))).toBe(true);
    },
  );
});

test("a list that could not be read to its end says so, and is refused", async () => {
  const server = await serve();
  // pages that are longer than a pipe holds, so that the command waits for its reader
  const text = Array.from({ length: 3_000 }, (_, index) => `${"k".repeat(100)}${index}\t1\n`);
  expect(await seq(initFrom(text.join("")), server.address)).toMatchObject({
    code: 0,
  });
  const reader = `{ read -r first; echo "$first"; kill -9 ${server.pid}; cat; }`;
  const wrapper = ["sh", "-c", `"$0" "$@" | ${reader}`];
  const args = ["seq", "list", "--endpoints", server.address, "--timeout", "1s"];
  const { stdout, stderr } = await processes.start(args, { wrapper }).ended;
  expect(stderr).toMatch(/^error: /);
  expect(stdout).toMatch(/^k+0\t1\t1\n.*\t1\t1\nincomplete list: [^\n]*\n$/s);
  const other = await serve();
  expect(await seq(["init", "--from", fileOf(stdout)], other.address)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("the list is incomplete ("),
  });
  expect(await listOf(other.address)).toBe("");
});

/** Waits until the server has that many. */
async function sequencesOf(address: string, count: number): Promise<void> {
  const client = new RawClient(address);
  await until(`there are ${count} sequences`, async () =>
    Number(granted(await client.call("Status"))["sequences"]) >= count ? true : undefined,
  );
  client.close();
}

describe("a mistake in a name or a time", () => {
  const garbled = "M\ufffdller-1";

  test("U+FFFD is refused in every new key and claim, and nothing is created", async () => {
    const { address } = await serve();
    // The shell passes the byte itself, as a terminal in Latin-1 does.
    const wrapper = ["sh", "-c", `"$0" "$@" "$(printf 'M\\374ller-1')"`];
    for (const args of [
      ["seq", "next", "--endpoints", address],
      ["seq", "next", "--endpoints", address, "invoices", "--claim"],
      ["seq", "init", "--endpoints", address, "--first", "5"],
      ["bench", "--endpoints", address, "--mode", "seq", "--key"],
    ]) {
      expect(await processes.start(args, { wrapper }).ended).toMatchObject({
        code: 2,
        stderr: expect.stringContaining(`"${garbled}" contains U+FFFD`),
      });
    }
    expect(await seq(initFrom(`a\t1\n${garbled}\t5\n`), address)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(`line 2: the new key "${garbled}" contains U+FFFD`),
    });
    expect(await listOf(address)).toBe("");
  });

  test("a key and a claim that are stored with U+FFFD stay usable", async () => {
    const { address } = await serve();
    const client = OracleClient.connect([address]);
    ends.push(() => client.close());
    for (const claim of ["A", "M\ufffdller-0", garbled, "N"]) {
      await client.getSeq(garbled, 1, { claim });
    }
    expect(await seq(["next", garbled, "--claim", garbled], address)).toMatchObject({
      code: 0,
      stdout: "2\n",
      stderr: expect.stringContaining(`warning: the claim "${garbled}" contains U+FFFD`),
    });
    expect(await seq(["next", garbled, "--claim", `${garbled}0`], address)).toMatchObject({
      code: 2,
    });
    expect(await seq(initFrom(`${garbled},0\n`), address)).toMatchObject({
      code: 0,
      stderr: "",
    });
  });

  test("--since in seconds gets a warning, and in milliseconds none", async () => {
    const { address } = await serve();
    const next = (since: number): Promise<Ended> =>
      seq(["next", "invoices", "--claim", "order-1", "--since", `${since}`], address);
    expect(await next(1_700_000_000)).toMatchObject({
      code: 0,
      stdout: "0\n",
      stderr: expect.stringMatching(/^warning: --since is 1970-01-20T.* not seconds/),
    });
    expect(await next(1_700_000_000_000)).toMatchObject({ code: 0, stdout: "0\n", stderr: "" });
  });
});
