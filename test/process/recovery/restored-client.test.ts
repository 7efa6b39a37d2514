/** Clients that keep running while their server is restored from a backup. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { fileDriver, OracleClient, OracleServer } from "../../../src/index.ts";
import { isEmpty } from "../../support/first-start.ts";
import { runInProcess } from "../../support/in-process.ts";
import { reservePort } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

async function serve(directory: string, listen: string): Promise<() => Promise<void>> {
  const driver = await fileDriver({ directory, create: isEmpty(directory) });
  const server = await OracleServer.start({ driver, listen });
  const stop = async (): Promise<void> => {
    await server.close({ graceMs: 0 });
    await driver.close();
  };
  onTestFinished(stop);
  return stop;
}

async function run(...args: readonly string[]): Promise<void> {
  const { code, stderr } = await runInProcess(args);
  expect(code, stderr).toBe(0);
}

test("a client refuses the sequences that a restore set too low, and continues the others", async () => {
  const inRoot = join.bind(undefined, processes.directory());
  const address = `127.0.0.1:${await reservePort()}`;
  const stopOld = await serve(inRoot("old"), address);
  await using client = OracleClient.connect(address, { deadlineMs: 60_000 });
  const next = async (key: string, claim: string): Promise<bigint> =>
    (await client.getSeq(key, 1, { first: 1n, claim })).start;
  for (const key of ["listed", "forgotten"]) await next(key, "before");
  await run("backup", inRoot("backup"), "--endpoints", address, "--timeout", "60s");
  for (const key of ["listed", "forgotten", "lost", "listed and lost"]) await next(key, "after");
  await stopOld();

  writeFileSync(inRoot("next.tsv"), "key\tnext\nlisted\t3\nlisted and lost\t2\n");
  const restore = ["--data-dir", inRoot("new"), "--sequences", inRoot("next.tsv")];
  await run("import", inRoot("backup"), ...restore, "--allow-unlisted-keys");
  await serve(inRoot("new"), address);

  expect(await next("listed", "before")).toBe(1n);
  expect(await next("listed", "later")).toBe(3n);
  const code = "TSO_SEQUENCE_WENT_BACK";
  await expect(client.getSeq("forgotten")).rejects.toMatchObject({ code, blocks: [{ start: 2n }] });
  await expect(next("lost", "later")).rejects.toMatchObject({ code, blocks: [{ start: 0n }] });
  await expect(next("forgotten", "later")).rejects.toMatchObject({ code });
  expect(await client.peekSeq("forgotten")).toMatchObject({ next: 3n });

  await using restarted = OracleClient.connect(address, { deadlineMs: 60_000 });
  expect(await restarted.getSeq("listed and lost", 1, { first: 1n })).toMatchObject({ start: 2n });
  expect(await restarted.getSeq("forgotten")).toMatchObject({ start: 3n });
});
