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
  // A list with an escaped key also causes a warning about its escapes.
  const stderr = ended.stderr.replace(/^warning: .*\n/, "");
  expectUsageError({ ...ended, stderr }, [JSON.stringify(name), JSON.stringify(existing)]);
}

function warned(name: string) {
  return { code: 0, stderr: expect.stringContaining(JSON.stringify(name)) };
}

describe("keys and claims", () => {
  const operator = createToken();
  const narrow = createToken();
  let address: string;
  const run = (args: readonly string[], { token } = operator): Promise<Ended> =>
    runInProcess([...args, "--endpoints", address, "--timeout", "60s"], {
      env: { TSORACLE_TOKEN: token },
    });

  beforeAll(async () => {
    const rules = {
      operator: { tokens: [operator.hash], admin: true, take: [""] },
      narrow: { tokens: [narrow.hash], take: ["invoices\r"] },
    };
    const access = fileOf("access.json", JSON.stringify(rules));
    ({ address } = await processes.serve(processes.directory(), ["--access", access]));
    await run(["seq", "next", "invoices", "--claim", "order-1"]);
  });

  test.each(["\r", "\n", "\r\n"])("no command creates an existing key plus %j", async (end) => {
    const key = `invoices${end}`;
    const list = fileOf("list", `other\t1\n${JSON.stringify(key).slice(1, -1)}\t5\n`);
    for (const args of [
      ["seq", "next", key],
      ["seq", "init", "--first", "5", key],
      ["seq", "init", "--from", list],
      ["bench", "--mode", "seq", "--duration", "1s", "--key", key],
    ]) {
      expectRefusal(await run(args), key, "invoices");
    }
    expect((await run(["seq", "list"])).stdout).toBe("invoices\t0\t1\n");
  });

  test("next year's key gets one warning, and stays usable beside the plain key", async () => {
    const take = ["seq", "next", "--first", "1", "2028\r"];
    expect(await run(take)).toMatchObject({ ...warned("2028\r"), stdout: "1\n" });
    await run(["seq", "next", "2028"]);
    expect(await run(take)).toMatchObject({ code: 0, stdout: "2\n", stderr: "" });
    expect(await run(["seq", "init", "--first", "1", "2029\r"])).toMatchObject(warned("2029\r"));
  });

  test("a list with both spellings can be resumed", async () => {
    await run(["seq", "init", "--first", "3", "both"]);
    const list = fileOf("list", "both\t3\nboth\\r\t5\n");
    expect(await run(["seq", "init", "--from", list])).toMatchObject(warned("both\r"));
  });

  test("a claim does not get a second number, but a new one is granted", async () => {
    const take = (claim: string) => run(["seq", "next", "invoices", "--claim", claim]);
    expectRefusal(await take("order-1\r"), "order-1\r", "order-1");
    expect(await take("order-2\r")).toMatchObject({ ...warned("order-2\r"), stdout: "1\n" });
    expect(await take("order-2\r")).toMatchObject({ code: 0, stdout: "1\n", stderr: "" });
    const ofNewKey = await run(["seq", "next", "new", "--claim", "order-1\r"]);
    expect(ofNewKey).toMatchObject(warned("order-1\r"));
  });

  test("a user who may not read the plain key gets only the warning", async () => {
    expect(await run(["seq", "next", "invoices\r"], narrow)).toMatchObject(warned("invoices\r"));
  });
});
