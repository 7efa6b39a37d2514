/** `seq next` whose output goes nowhere: the values are used up, so it names them. */
import { closeSync, existsSync, openSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Processes, type Running, type Server } from "../../support/processes/server-process.ts";

const processes = new Processes();
let server: Server;
beforeAll(async () => {
  server = await processes.serve(processes.directory());
});
afterAll(() => processes.end());

const next = (args: readonly string[], stdout?: number): Running =>
  processes.start(["seq", "next", ...args, "--endpoint", server.address], { stdout });

test.skipIf(!existsSync("/dev/full"))("to a full disk", async () => {
  const full = openSync("/dev/full", "w");
  const reason = "ENOSPC: no space left on device, write\n";
  expect(await next(["invoices"], full).ended).toMatchObject({
    code: 4,
    stderr: `error: value 0 of "invoices" was allocated but not printed: ${reason}`,
  });
  expect(await next(["invoices", "-n", "3", "--json"], full).ended).toMatchObject({
    code: 4,
    stderr: `error: values 1 to 3 of "invoices" were allocated, but not all were printed: ${reason}`,
  });
  closeSync(full);
  expect(await next(["invoices"]).ended).toMatchObject({ code: 0, stdout: "4\n" });
});

test("to a program that has ended", async () => {
  const running = next(["orders"]);
  running.child.stdout?.destroy();
  expect(await running.ended).toMatchObject({
    code: 4,
    stderr: 'error: value 0 of "orders" was allocated but not printed: write EPIPE\n',
  });
});
