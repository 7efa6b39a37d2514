/** A user's tests of an application. `check-installs.ts` runs them in Jest. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { defineMachine, startNode, table } from "tsoracle/app";
import { checkFailovers, checkMachine, TestCluster } from "tsoracle/testing";

const TIMEOUT_MS = 60_000;
const billing = defineMachine({
  state: { invoices: table() },
  commands: {
    issue({ invoices }, { cents, pdf }, tx) {
      const number = tx.nextNumber("invoices");
      invoices.set(number, { cents, pdf: pdf ?? null, date: tx.now });
      if (cents === 0) tx.refuse("nothing to pay");
      if (cents < 0) throw new RangeError("negative amount");
      return number;
    },
    find: ({ invoices }, number) => invoices.get(number),
  },
});
const machines = { billing };

const folder = mkdtempSync(join(tmpdir(), "tsoracle-jest-"));
afterAll(() => rmSync(folder, { recursive: true }));

test(
  "a node rolls back failed commands, and keeps its rows after a restart",
  async () => {
    const directory = join(folder, "data");
    let node = await startNode({ directory, machines, init: true });
    try {
      const { issue } = node.machines.billing;
      expect(await issue({ cents: 5, pdf: Buffer.from("pdf") })).toBe(0n);
      await expect(issue({ cents: 0 })).rejects.toThrow("nothing to pay");
      await expect(issue({ cents: -1 })).rejects.toMatchObject({
        code: "TSO_COMMAND_FAILED",
        message: expect.stringContaining("negative amount"),
      });
      await expect(startNode({ directory, machines })).rejects.toMatchObject({
        code: "TSO_LOCKED",
      });
      await node.close();

      node = await startNode({ directory, machines });
      const invoice = await node.machines.billing.find(0n);
      expect(invoice).toMatchObject({ cents: 5, date: expect.any(Date) });
      expect(Buffer.from(invoice.pdf).toString()).toBe("pdf");
      expect(await node.machines.billing.issue({ cents: 7 })).toBe(1n);
    } finally {
      await node.close();
    }
  },
  TIMEOUT_MS,
);

test(
  "checkMachine finds a series that follows the local year, and restores the time zone",
  async () => {
    const check = (getYear) => {
      const issue = (_tables, _input, tx) => tx.nextNumber(`invoices/${getYear(tx.now)}`);
      const machine = defineMachine({ state: {}, commands: { issue } });
      return checkMachine(machine, { commands: { issue: fc.nat() }, seed: 1, runs: 3 });
    };
    const before = new Date(0).toString();
    await check((date) => date.getUTCFullYear());
    await expect(check((date) => date.getFullYear())).rejects.toThrow("depends on the time zone");
    expect(new Date(0).toString()).toBe(before);
  },
  TIMEOUT_MS,
);

test(
  "checkFailovers passes callers with claims, and finds those without",
  async () => {
    const options = {
      commands: { issue: fc.record({ cents: fc.nat(9) }), find: fc.bigInt({ min: 0n, max: 3n }) },
      invariant({ invoices }, calls) {
        const issued = calls.filter((call) => call.command === "issue" && !call.error);
        expect(invoices.size).toBe(issued.length);
      },
      seed: 1,
      runs: 2,
    };
    await checkFailovers(billing, { ...options, claims: true });
    await expect(checkFailovers(billing, options)).rejects.toThrow("The invariant failed");
  },
  TIMEOUT_MS,
);

test.failing("a test times out, and leaves its cluster running", async () => {
  const cluster = await TestCluster.start({ machines });
  await cluster.pass(86_400_000);
}, 500);

test(
  "the next cluster starts, and skips into a new year",
  async () => {
    const cluster = await TestCluster.start({ machines, startDate: new Date("2030-12-31") });
    try {
      await cluster.skip(86_400_000);
      const { issue, find } = cluster.node(1).machines.billing;
      expect((await find(await issue({ cents: 5 }))).date.getUTCFullYear()).toBe(2031);
    } finally {
      await cluster.end();
    }
  },
  TIMEOUT_MS,
);
