/** Keys and claims from a script or an environment file that was saved with CRLF. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { createToken } from "../../../src/server/access/rules.ts";
import { expectUsageError, runInProcess } from "../../support/in-process.ts";
import { type Ended, Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

function fileOf(name: string, text: string): string {
  const path = join(processes.directory(), name);
  writeFileSync(path, text);
  return path;
}

function expectRefusal(ended: Ended, name: string, existing: string): void {
  expectUsageError(ended, [JSON.stringify(name), JSON.stringify(existing)]);
}

describe("keys and claims", () => {
  const operator = createToken();
  let address: string;
  const run = (args: readonly string[]): Promise<Ended> =>
    runInProcess([...args, "--endpoints", address, "--timeout", "60s"], {
      env: { TSORACLE_TOKEN: operator.token },
    });

  beforeAll(async () => {
    const rules = {
      operator: { tokens: [operator.hash], admin: true, take: [""] },
    };
    const access = fileOf("access.json", JSON.stringify(rules));
    ({ address } = await processes.serve(processes.directory(), ["--access", access]));
    await run(["seq", "next", "invoices", "--claim", "order-1"]);
  });

  test.each(["\r", "\n", "\r\n"])(
    "seq next does not create an existing key plus %j",
    async (end) => {
      const key = `invoices${end}`;
      for (const options of [[], ["--first", "5"], ["--claim", "order-1"]]) {
        expectUsageError(await run(["seq", "next", ...options, key]), [JSON.stringify(key)]);
      }
      expect((await run(["seq", "list"])).stdout).toBe("invoices\t0\t1\n");
    },
  );

  test.each(["invoices\r", "invoices ", "\ufeffinvoices"])(
    "seq init does not start a second series as %j",
    async (key) => {
      expectUsageError(await run(["seq", "init", "--first", "0", key]), ['"invoices"']);
      expect((await run(["seq", "list"])).stdout).toBe("invoices\t0\t1\n");
    },
  );

  test("a list creates two keys that look alike, and seq init then accepts both", async () => {
    const list = fileOf("twins.tsv", "twin\t1\t1\ntwin\\r\t5\t5\n");
    expect(await run(["seq", "init", "--from", list, "--values", "next"])).toMatchObject({
      code: 0,
    });
    expect(await run(["seq", "init", "--first", "5", "twin\r"])).toMatchObject({ stdout: "5\n" });
  });

  test("a key that has always had a line break works, and does not start again without it", async () => {
    await run(["seq", "init", "--first", "1", "2028\r"]);
    expect(await run(["seq", "next", "2028\r"])).toMatchObject({ stdout: "1\n", stderr: "" });
    expectRefusal(await run(["seq", "next", "2028"]), "2028", "2028\r");
  });

  test("a claim with a line break takes no number", async () => {
    for (const claim of ["order-1\r", "order-2\r"]) {
      const ended = await run(["seq", "next", "invoices", "--claim", claim]);
      expectUsageError(ended, [JSON.stringify(claim)]);
    }
    expect((await run(["seq", "peek", "invoices"])).stdout).toBe("1\n");
  });
});
