/** `tsoracle takeover`: a new server continues after a cluster of the original. */
import {
  appendFileSync,
  existsSync,
  readFileSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { epoch, epochFromParts } from "../../../src/lib/base/epoch.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { type Ended, Processes } from "../../support/processes/server-process.ts";
import { OldCluster, type OldClusterOptions } from "./old-cluster.ts";

const processes = new Processes();
const ends: (() => Promise<void>)[] = [];
afterAll(async () => {
  for (const end of ends) await end();
  await processes.end();
});

async function oldCluster(options: OldClusterOptions): Promise<OldCluster> {
  const cluster = await OldCluster.start(options);
  ends.push(() => cluster.close());
  return cluster;
}

function connect(endpoints: readonly string[]): OracleClient {
  const client = OracleClient.connect(endpoints, { deadlineMs: 60_000 });
  ends.push(() => client.close());
  return client;
}

/** Takeovers with one receipt. */
class Move {
  readonly #root = processes.directory();
  readonly receipt = join(this.#root, "receipt");
  readonly directory = join(this.#root, "new");

  run(from: readonly string[], keys: readonly string[], ...args: readonly string[]) {
    const file = join(this.#root, "keys");
    writeFileSync(file, `${keys.join("\n")}\n`);
    return processes.run([
      ...["takeover", "--from", from.join(","), "--receipt", this.receipt],
      ...(keys.length === 0 ? ["--no-sequences"] : ["--keys", file]),
      ...args,
    ]);
  }

  import(): Promise<Ended> {
    return processes.run(["import", this.receipt, "--data-dir", this.directory]);
  }
}

const STOPPED = "--callers-are-stopped";

test("a new server continues from an openraft cluster, and clients follow immediately", async () => {
  const next = { invoices: 42n, "a\tb": 7n, "not named": 3n };
  const old = await oldCluster({ epoch: epoch(700n), next });
  const [port = 0] = await reservePorts(1);
  // one that runs all the time, and remembers the old epoch
  const client = connect([...old.endpoints, `127.0.0.1:${port}`]);
  const before = await client.getTs();
  const promised = old.highWater;

  const move = new Move();
  const [leader = "", follower = ""] = old.endpoints;
  expect(await move.run([follower, leader], ["invoices", "a\\tb"], STOPPED)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("next values of 2 sequences, 2 of them"),
    stderr: "",
  });
  await old.close();
  expect(await move.import()).toMatchObject({ code: 0, stderr: "" });
  const server = processes.start([
    ...["--listen", `127.0.0.1:${port}`, "--state-dir", move.directory, "--require-data"],
  ]);
  await server.serving();
  expect(await client.getSeq("invoices")).toMatchObject({ start: 42n });
  expect(await client.getSeq("a\tb")).toMatchObject({ start: 7n });
  expect(await client.getSeq("new")).toMatchObject({ start: 0n });
  expect(client.epoch).toBeGreaterThan(700n);
  const after = await client.getTs();
  expect(after).toBeGreaterThan(before);
  // also above the bound of every lease
  expect(after >> 18n).toBeGreaterThan(promised);
});

test.each([
  ["below the shortest lease", 4_000n, 0n],
  ["that earlier leases have exceeded", 10_000n, 3_600_000n],
])(
  "a cluster with a lead limit %s is covered, or loses no number",
  async (_, leadLimitMs, aheadMs) => {
    const old = await oldCluster({ epoch: epoch(1n), next: { a: 5n }, leadLimitMs });
    old.highWater += aheadMs;
    old.hasNoSafePoint = true;
    const move = new Move();
    expect(await move.run(old.endpoints, ["a"], STOPPED, "--timeout=1s")).toMatchObject({
      code: 3,
    });
    expect(old.asked).toEqual([]);
    old.hasNoSafePoint = false;
    const { stdout } = await move.run(old.endpoints, ["a"], STOPPED, "--json");
    expect(BigInt(JSON.parse(stdout).highWater)).toBeGreaterThanOrEqual(old.highWater);
    expect(old.asked).toEqual(["a"]);
  },
);

test.each([
  [{ leadLimitMs: 10_000n }, "TSO_OVERLOADED"],
  [{ leases: "inactive" }, "TSO_NOT_ACTIVE"],
] as const)("the client does not call the refusal of %o a fencing", async (options, code) => {
  const old = await oldCluster({ epoch: epoch(1n), ...options });
  old.highWater += 3_600_000n;
  const lease = connect(old.endpoints).acquireLease("a", { holderEpoch: 1n });
  await expect(lease).rejects.toMatchObject({ code, outcome: "not-applied" });
});

test("no request is sent before the callers are stopped, and none is sent twice", async () => {
  const old = await oldCluster({ epoch: epoch(1n), next: { a: 5n, b: 5n }, maxKeys: 2 });
  const move = new Move();
  expect(await move.run(old.endpoints, ["a", "b"])).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(
      /stop all its clients .*--callers-are-stopped. No request was sent/,
    ),
  });
  expect([old.asked, existsSync(move.receipt)]).toEqual([[], false]);

  // the second one is refused, so the run ends there
  expect(await move.run(old.endpoints, ["a", "c", "b"], STOPPED)).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/sequence "c": .*cap 2 reached.* remove it from the list/),
  });
  expect(await move.import()).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("is incomplete: run the same"),
  });
  expect(await move.run(old.endpoints, ["a", "b"], STOPPED)).toMatchObject({ code: 0 });
  expect(await move.run(old.endpoints, ["a", "b"], STOPPED)).toMatchObject({ code: 0 });
  expect(old.asked).toEqual(["a", "c", "b"]);
  const { stdout } = await processes.run(["takeover", "--help"]);
  expect(stdout).toMatch(/missing from the\s+--keys file restarts at 0/);
});

test("a key that has issued nothing stops the takeover, and its correction skips no number", async () => {
  const old = await oldCluster({ epoch: epoch(1n), next: { invoices: 5n, orders: 9n } });
  // The lost response makes the first value of this misspelled key look issued.
  old.lost.push("Orders");
  const move = new Move();
  for (let run = 1; run <= 2; run++) {
    expect(await move.run(old.endpoints, ["key", "invoices", "Orders"], STOPPED)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('2 keys: "key", "Orders"'),
    });
  }
  expect(await move.import()).toMatchObject({ code: 1 });
  expect(await move.run(old.endpoints, ["invoices", "orders"], STOPPED)).toMatchObject({ code: 0 });
  expect(await move.import()).toMatchObject({ code: 0 });
  const { stdout } = await processes.run(["seq", "list", "--data-dir", move.directory]);
  expect(stdout.split("\n")).toEqual(expect.arrayContaining(["invoices\t0\t5", "orders\t0\t9"]));
});

test("an answer that was lost is named, and so is one that a killed run did not write", async () => {
  const old = await oldCluster({ epoch: epoch(1n), leases: "inactive", next: { a: 5n, b: 5n } });
  old.lost.push("a");
  const move = new Move();
  expect(await move.run(old.endpoints, ["a", "b"], STOPPED)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('up to 1 of the numbers of "a" below 6 may be unused'),
  });
  // as a run that was killed after it had asked for b
  const text = readFileSync(move.receipt, "utf8");
  truncateSync(move.receipt, Buffer.byteLength(text.slice(0, text.indexOf('{"sequence":"b"') + 9)));
  const again = await move.run(old.endpoints, ["a", "b"], STOPPED, "--json");
  expect(JSON.parse(again.stdout)).toMatchObject({
    sequences: 2,
    asked: 1,
    unused: [
      { key: "a", count: 1, next: "6" },
      { key: "b", count: 1, next: "6" },
    ],
  });
  expect((await move.import()).code).toBe(0);
  const { stdout } = await processes.run(["seq", "list", "--data-dir", move.directory]);
  expect(stdout).toBe("a\t0\t6\nb\t0\t6\n");
});

test("a receipt that was changed is refused, by its line", async () => {
  const old = await oldCluster({ epoch: epoch(1n), next: { a: 50n } });
  const move = new Move();
  await move.run(old.endpoints, ["a"], STOPPED);
  const text = readFileSync(move.receipt, "utf8");
  writeFileSync(move.receipt, text.replace('"next":"50"', '"next":"40"'));
  const refused = {
    code: 1,
    stderr: expect.stringMatching(/receipt line 6 cannot be used: the checksum/),
  };
  expect(await move.import()).toMatchObject(refused);
  expect(await move.run(old.endpoints, ["a"], STOPPED)).toMatchObject(refused);
  writeFileSync(move.receipt, text);
  appendFileSync(move.receipt, "more\n");
  expect(await move.import()).toMatchObject({ code: 1 });
  expect(existsSync(move.directory)).toBe(false);
});

test("a cluster continues from a Rust Paxos cluster, whose epochs are the highest", async () => {
  const highest = epochFromParts((1n << 32n) + 9n, 3n);
  const old = await oldCluster({ epoch: highest, leases: "none" });
  const move = new Move();
  expect(await move.run(old.endpoints, ["a"], STOPPED)).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/sequences are not supported.*--no-sequences/),
  });
  expect(await move.run(old.endpoints, [], STOPPED)).toMatchObject({ code: 0 });
  expect(await move.import()).toMatchObject({ code: 0 });
  const [peer, port] = await reservePorts(2);
  const node = processes.start([
    ...["serve", "paxos", "--node-id", "1", "--peers", `1=127.0.0.1:${peer}`],
    ...["--tso-peers", `1=127.0.0.1:${port}`, "--data-dir", join(processes.directory(), "n")],
    ...["--move-from", move.directory],
  ]);
  await node.serving();
  const client = connect([`127.0.0.1:${port}`]);
  expect((await client.getTs()) >> 18n).toBeGreaterThan(old.highWater - 3_000n);
  expect(client.epoch).toBeGreaterThan(highest);
});

test("the receipt of a rehearsal is not used for the move", async () => {
  const old = await oldCluster({ epoch: epoch(1n), next: { a: 5n } });
  const move = new Move();
  await move.run(old.endpoints, ["a"], STOPPED);
  old.next.set("a", 90n);
  const anHourAgo = new Date(Date.now() - 3_601_000);
  utimesSync(move.receipt, anHourAgo, anHourAgo);
  expect(await move.run(old.endpoints, ["a"], STOPPED)).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/the old cluster may have served .*a new --receipt/),
  });
  expect(old.asked).toEqual(["a"]);
});

test("a server of ours can be taken over in the same way", async () => {
  const server = await processes.serve(processes.directory());
  const client = connect([server.address]);
  await client.getSeq("a", 5);
  const lease = await client.acquireLease("holder", { ttlMs: 60_000 });
  const move = new Move();
  expect(await move.run([server.address], ["a"], STOPPED)).toMatchObject({ code: 0 });
  expect(await move.import()).toMatchObject({ code: 0 });
  await server.kill();
  const fresh = await processes.serve(move.directory);
  const later = connect([fresh.address]);
  expect(await later.getSeq("a")).toMatchObject({ start: 5n });
  expect((await later.getTs()) >> 18n).toBeGreaterThan(BigInt(lease.upperBoundMs));
});
