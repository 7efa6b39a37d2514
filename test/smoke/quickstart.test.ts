/** Runs the commands and the program that the quickstart shows for a single server. */
import { afterAll, expect, test } from "vitest";
import { findSamples, readFile } from "../support/manual.ts";
import { nodeOutput } from "../support/processes/examples.ts";
import { Processes } from "../support/processes/server-process.ts";

const [page = ""] = readFile("docs/getting-started/quickstart.md").split("## Start a cluster");

const processes = new Processes();
afterAll(() => processes.end());

/** Starts the server as the page does, but on a free port. Returns its address. */
async function start(): Promise<string> {
  const env = { TSORACLE_LISTEN: "127.0.0.1:0" };
  const cwd = processes.directory();
  const [, init = "missing", serve = "missing"] =
    /^npx tsoracle (init)\nnpx tsoracle (serve .*)$/m.exec(page) ?? [];
  expect(await processes.run([init], { cwd })).toMatchObject({ code: 0 });
  return processes.start(serve.split(" "), { cwd, env }).serving();
}

test("the quickstart's commands behave as documented", async () => {
  const env = { TSORACLE_ENDPOINTS: await start() };
  const outputs = new Map<string, string>();
  for (const [, command = ""] of page.matchAll(/^npx tsoracle (?!init|serve)(.*?)(?: +#|$)/gm)) {
    const { code, stdout, stderr } = await processes.run(command.split(" "), { env });
    expect({ command, code, stderr }).toEqual({ command, code: 0, stderr: "" });
    outputs.set(command, stdout);
  }
  expect(Object.fromEntries(outputs)).toMatchObject({
    "ts -n 3": expect.stringMatching(/^(\d{18}\n){3}$/),
    "seq next trial/tickets -n 2": "0\n1\n",
    "seq next trial/tickets --claim order-17": "2\n",
    status: expect.stringMatching(/^ok/),
  });
});

test("the quickstart's client behaves as documented", async () => {
  const { source = "" } =
    findSamples(page).find((sample) => sample.source.includes("OracleClient")) ?? {};
  const address = await start();
  const program = source.replace(/127\.0\.0\.1:5055\d/g, address);
  expect(program).not.toBe(source);
  expect(await nodeOutput("--input-type=module", "--eval", program)).toMatch(
    /^timestamp \d{18} \(.*\)\norder-1 has number 0\norder-2 has number 1\norder-1 has number 0\n$/,
  );
});
