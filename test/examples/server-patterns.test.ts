/** Runs the examples of the guides to leases and to embedding. */
import { expect, onTestFinished, test } from "vitest";
import { exampleOutput } from "../support/processes/examples.ts";
import { edit, readSample, SampleProject } from "../support/processes/sample-project.ts";
import { Processes } from "../support/processes/server-process.ts";
import { until } from "../support/until.ts";

test("the scheduled job finishes a period whose worker has died, and does not repeat it", async () => {
  const processes = new Processes();
  onTestFinished(() => processes.end());
  const project = new SampleProject(processes);
  project.addresses.set("127.0.0.1:50551", (await processes.serve(processes.directory())).address);
  const source = readSample("guides/leases", "trial/reminders");
  const hanging = edit(
    source,
    /markDone\(`.*`\);/,
    '$& console.log("hangs"); await new Promise(() => {});',
  );
  const first = await project.start(hanging, ["monday"]);
  await until("the first worker is halfway through", () =>
    first.stdout === "remind ada\nhangs\n" ? true : undefined,
  );
  const others = [await project.start(source, ["monday"]), await project.start(source, ["monday"])];
  await first.kill();
  const ends = await Promise.all(others.map(({ ended }) => ended));
  expect(ends.map(({ code, stdout }) => [code, stdout]).sort()).toEqual([
    [0, ""],
    [0, "remind grace\n"],
  ]);
  expect(await project.run(source, ["monday"])).toBe("");
  expect(await project.run(source, ["tuesday"])).toBe("remind ada\nremind grace");
});

test("lease-patterns: one replica runs the job, and the token rejects a replaced worker", async () => {
  expect((await exampleOutput("lease-patterns")).split("\n")).toEqual([
    "A sends the reminders",
    "B skips this run",
    "C skips this run",
    "old worker: accepted",
    "new worker: accepted",
    "old worker: rejected",
    "the renewal keeps or raises the bound: true",
    "",
  ]);
});

test("embedded-operations: the rules deny another prefix, and the health check responds", async () => {
  expect((await exampleOutput("embedded-operations")).split("\n")).toEqual([
    "invoices/2027: 1",
    "orders/2027: TSO_DENIED",
    "/livez: 200",
    "",
  ]);
});
