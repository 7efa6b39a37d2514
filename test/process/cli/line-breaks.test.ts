/** Keys, claims and directories from a script or an environment file that was saved with CRLF. */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { createToken } from "../../../src/server/access/rules.ts";
import { expectUsageError, runInProcess } from "../../support/in-process.ts";
import { reservePort } from "../../support/processes/ports.ts";
import { type Ended, logLines, Processes } from "../../support/processes/server-process.ts";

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

describe("directories", () => {
  const create = (directory: string) => runInProcess(["init", "--state-dir", directory]);
  const unused = (): string => join(processes.directory(), "data");
  let used: string;
  let exported: string;

  beforeAll(async () => {
    used = unused();
    exported = join(processes.directory(), "export");
    await create(used);
    await runInProcess(["export", "--data-dir", used, exported]);
  });

  async function servePaxos(): Promise<string[]> {
    const peers = ["--peers", `1=127.0.0.1:${await reservePort()}`];
    const clients = ["--tso-peers", `1=127.0.0.1:${await reservePort()}`];
    return ["serve", "paxos", "--init", "--node-id", "1", ...peers, ...clients];
  }

  async function serveApplication(): Promise<string[]> {
    const index = new URL("../../../dist/app/index.js", import.meta.url);
    const source = `import { defineApplication } from "${index}";
      export default defineApplication({ machines: {} });`;
    return [...(await servePaxos()), "--app", fileOf("app.mjs", source)];
  }

  const serveFile = async () => ["serve", "file", "--listen", "127.0.0.1:0"];
  const SERVERS = {
    "serve file": async () => [...(await serveFile()), "--state-dir"],
    "serve paxos": async () => [...(await servePaxos()), "--data-dir"],
    "an application": async () => [...(await serveApplication()), "--data-dir"],
    "an archive": async () => [
      ...(await serveApplication()),
      "--data-dir",
      unused(),
      "--archive-dir",
    ],
  };
  const OTHERS = {
    init: async () => ["init", "--state-dir"],
    import: async () => ["import", exported, "--data-dir"],
    cluster: async () => ["cluster", "--data-dir"],
  };

  test.each(Object.entries({ ...SERVERS, ...OTHERS }))(
    "%s does not create a second directory",
    async (_, args) => {
      const running = processes.start([...(await args()), `${used}\r`]);
      expectRefusal(await running.ended, `${used}\r`, used);
      expect(existsSync(`${used}\r`)).toBe(false);
    },
  );

  test("the name is also checked in a variable, in a file, and in the middle of a path", async () => {
    const name = `${used}\n`;
    const env = { TSORACLE_STATE_DIR: name };
    expectRefusal(await processes.run(await serveFile(), { env }), name, used);
    const config = fileOf("config.json", JSON.stringify({ "state-dir": name }));
    expectRefusal(await processes.run([...(await serveFile()), "--config", config]), name, used);
    const nested = used.replace(/\/data$/, "\r/data");
    expectRefusal(await create(nested), nested, used);
  });

  test.each(Object.entries(SERVERS))("%s starts on a new machine, and warns", async (_, args) => {
    const running = processes.start([...(await args()), `${unused()}\r`]);
    await running.serving();
    await running.logged("name-has-line-break");
    await running.stop();
  });

  test("a directory that is in use stays usable beside the plain one", async () => {
    const plain = unused();
    const name = `${plain}\r`;
    expect(await runInProcess(["import", exported, "--data-dir", name])).toMatchObject(
      warned(name),
    );
    await create(plain);
    const { stderr } = await (await processes.serve(name)).stop();
    expect(logLines(stderr).map(({ event }) => event)).not.toContain("name-has-line-break");
  });

  test("an empty directory of either name causes only the warning", async () => {
    const plain = unused();
    mkdirSync(plain);
    expect(await create(`${plain}\r`)).toMatchObject(warned(`${plain}\r`));
    mkdirSync(`${used}\r\n`);
    expect(await create(`${used}\r\n`)).toMatchObject(warned(used));
  });
});
