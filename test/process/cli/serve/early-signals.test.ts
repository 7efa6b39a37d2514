/** A server that is told to stop before it serves. */
import { execFileSync } from "node:child_process";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

test("while it reads its options, it starts, closes what it has opened, and exits with 0", async () => {
  const directory = processes.directory();
  const config = join(directory, "config");
  execFileSync("mkfifo", [config]);
  const args = ["--listen", "127.0.0.1:0", "--state-dir", join(directory, "data")];
  const server = processes.start([...args, "--config", config, "--init"]);
  const pipe = await open(config, "w"); // once the server reads it
  server.signal("SIGTERM");
  await pipe.write("{}");
  await pipe.close();
  expect(await server.ended).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('"event":"shutdown"'),
  });
  const again = processes.start(args);
  await again.serving();
  expect(await again.stop()).toMatchObject({ code: 0 });
});

test("during a slow start, it still exits with 0, and a second signal ends it immediately", async () => {
  const script = fileURLToPath(
    new URL("../../../support/processes/programs/slow-start.ts", import.meta.url),
  );
  const start = async () => {
    const running = processes.start([], { script });
    await running.until("it starts", () => running.stdout.includes("starting\n") || undefined);
    return running;
  };
  const patient = await start();
  const hasty = await start();
  patient.signal("SIGTERM");
  hasty.signal("SIGTERM");
  hasty.signal("SIGINT");
  expect([143, 130]).toContain((await hasty.ended).code);
  expect(await patient.ended).toMatchObject({ code: 0 });
});

test("while a node waits for a majority, it has printed its address once, and exits with 0", async () => {
  const ports = await reservePorts(6);
  const listOf = (from: number): string =>
    [1, 2, 3].map((id) => `${id}=127.0.0.1:${ports[from + id - 1]}`).join(",");
  const node = processes.start([
    ...["serve", "paxos", "--node-id", "1", "--data-dir", processes.directory()],
    ...["--peers", listOf(0), "--tso-peers", listOf(3)],
  ]);
  expect(await node.serving()).toBe(`127.0.0.1:${ports[3]}`);
  expect(await node.stop()).toMatchObject({
    code: 0,
    stdout: `serving on 127.0.0.1:${ports[3]}\n`,
  });
});
