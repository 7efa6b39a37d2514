/** `tsoracle import` of what a server of the original tsoracle has granted. */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { denseFile, stateFile } from "../../support/oracle/original-server.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

const BIG = 2n ** 64n - 10n;

/** Ends with the numbers that a server on the directory grants next. */
async function expectContinuation(directory: string, highWater: number): Promise<void> {
  const server = await processes.serve(directory);
  const client = OracleClient.connect([server.address], { deadlineMs: 60_000 });
  expect(await client.getSeq("orders")).toMatchObject({ start: 7n });
  expect(await client.getSeq("big")).toMatchObject({ start: BIG });
  expect(Number((await client.getTs()) >> 18n)).toBeGreaterThan(highWater);
  await client.close();
  await server.stop();
}

test("a stopped server's directory is imported, and stays as it is", async () => {
  const root = processes.directory();
  const highWater = Date.now() + 60_000;
  writeFileSync(join(root, "LOCK"), "");
  writeFileSync(join(root, "state"), stateFile(highWater));
  writeFileSync(join(root, "dense"), denseFile(Object.entries({ orders: 7n, big: BIG })));
  const to = join(processes.directory(), "new");
  expect(await processes.run(["import", root, "--data-dir", to])).toMatchObject({
    code: 0,
    stdout: `imported ${root} into ${to}: 2 sequences and 0 leases were added or raised\n`,
    stderr: expect.stringContaining(`never start Rust tsoracle on ${root} again`),
  });
  expect(readdirSync(root)).toEqual(["LOCK", "dense", "state"]);
  await expectContinuation(to, highWater);

  // a directory of this program is none of the original
  expect(await processes.run(["import", to, "--data-dir", join(to, "x")])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("to a file with `tsoracle export`"),
  });
});

function receipt(highWater: number, leases: readonly object[] = []): string {
  const file = join(processes.directory(), "receipt.json");
  writeFileSync(
    file,
    `{"schema": "tsoracle.stopped-file-state", "schema_version": 1, "driver": "file", "epoch": 0,
      "committed_reservation_high_water_physical_ms": ${highWater}, "leases": ${JSON.stringify(leases)},
      "dense_next_unallocated": {"big": ${BIG}, "orders": 7}, "dense_cardinality_cap": 10000}\n`,
  );
  return file;
}

test("its receipt is imported, with numbers that JSON.parse would round", async () => {
  const highWater = Date.now() + 60_000;
  const file = receipt(highWater);
  const to = join(processes.directory(), "new");
  expect(await processes.run(["import", file, "--data-dir", to])).toMatchObject({
    code: 0,
    stdout: `imported ${file} into ${to}: 2 sequences and 0 leases were added or raised\n`,
  });
  const text = readFileSync(file, "utf8");
  writeFileSync(file, `\ufeff${text}`, "utf16le"); // as PowerShell saves it
  expect(await processes.run(["import", file, "--data-dir", to])).toMatchObject({
    stdout: expect.stringContaining("nothing was changed"),
  });
  await expectContinuation(to, highWater);
});

test("a running cluster imports the receipt once its clock has passed the old server's reservations", async () => {
  const [peer, port] = await reservePorts(2);
  const endpoint = `127.0.0.1:${port}`;
  const node = processes.start([
    ...["serve", "paxos", "--node-id", "1", "--peers", `1=127.0.0.1:${peer}`, "--init"],
    ...["--tso-peers", `1=${endpoint}`, "--data-dir", join(processes.directory(), "node")],
  ]);
  await node.serving();
  const now = Date.now();
  const imported = (file: string) => processes.run(["import", file, "--endpoints", endpoint]);
  expect(await imported(receipt(now + 3_600_000))).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("the old server has reserved timestamps through "),
  });
  const lease = {
    lease_id: now,
    holder_hex: "00",
    holder_epoch: 1,
    ttl_ms: 300_000,
    ts_upper_bound_physical_ms: now,
    expires_at_unix_ms: now + 300_000,
    superseded: false,
  };
  expect(await imported(receipt(now, [lease]))).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("has 1 lease, which cannot be imported into a running server"),
  });
  const file = receipt(now - 1_000);
  for (const counts of ["2 sequences were set, 0", "0 sequences were set, 2"]) {
    expect(await imported(file)).toMatchObject({
      code: 0,
      stdout: `imported ${file} into ${endpoint}: ${counts} were already set\n`,
    });
  }
  const client = OracleClient.connect([endpoint], { deadlineMs: 60_000 });
  await expect(client.initSeq("orders", 1n)).rejects.toMatchObject({ code: "TSO_SEQUENCE_IN_USE" });
  expect(await client.getSeq("orders")).toMatchObject({ start: 7n });
  expect(await client.getSeq("big")).toMatchObject({ start: BIG });
  await client.close();
});
