/** Application code that blocks its process or fills its heap, which virtual time cannot show. */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import { permitCluster } from "../../../support/first-start.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { logLines, Processes, type Running } from "../../../support/processes/server-process.ts";
import { until } from "../../../support/until.ts";

const script = fileURLToPath(
  new URL("../../../support/processes/programs/app-process.ts", import.meta.url),
);
const processes = new Processes();
const root = processes.directory();
const peers = (await reservePorts(3)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
const nodes: Running[] = [];

function start(id: number, version: number): void {
  const args = [join(root, `${id}`), `${id}`, peers, `${version}`];
  nodes[id - 1] = processes.start(args, {
    script,
    env: { NODE_OPTIONS: "--max-old-space-size=128" },
  });
}

async function call(node: Running, command: string, count = 1) {
  const response = await fetch(`http://${await node.serving()}/${command}/${count}`);
  return JSON.parse(await response.text());
}

const readStatuses = () => Promise.all(nodes.map((node) => call(node, "count", 0)));
const findNode = (role: string) =>
  until(
    `there is a ${role}`,
    async () => nodes[(await readStatuses()).findIndex((each) => each.role === role)],
  );
const findLogged = (event: string) =>
  nodes.flatMap(({ stderr }) => logLines(stderr)).filter((line) => line["event"] === event);

async function expectAllServeWithoutRows(): Promise<void> {
  for (const node of nodes) expect((await call(node, "count")).outcomes).toEqual([0]);
}

beforeAll(async () => {
  permitCluster(join(root, "1"));
  for (const id of [1, 2, 3]) start(id, id === 3 ? 1 : 2);
  await until(
    "version 1 is active",
    async () => (await readStatuses()).every(({ version }) => version === 1) || undefined,
  );
});
afterAll(() => processes.end());

test("a migration of five election timeouts runs once, and its leader stays", async () => {
  await nodes[2]?.kill();
  start(3, 2);
  await expect.poll(readStatuses).toMatchObject(nodes.map(() => ({ version: 2 })));
  const { epoch } = await call(await findNode("leader"), "count");
  expect(findLogged("migrating")).toMatchObject([{ epoch }]);
});

test("the event loop runs between the slow commands of a burst", async () => {
  const { outcomes: turns } = await call(await findNode("follower"), "slow", 20);
  expect(turns).toEqual(Array(20).fill(expect.any(Number)));
  expect(new Set(turns).size).toBeGreaterThan(10);
});

test("writes that would exhaust the heap fail their call", async () => {
  const { outcomes } = await call(await findNode("follower"), "flood");
  expect(outcomes[0]).toMatch(/^TSO_LIMIT_REACHED.*flood.*heap/);
  await expectAllServeWithoutRows();
});

test.each(["spin", "promises"])(
  "the endless command %s fails its own call, and is named in the log and in problems",
  async (command) => {
    const { outcomes } = await call(await findNode("follower"), command);
    // The command may run until the call's deadline, so the caller can give up first.
    expect(outcomes[0]).toMatch(/^TSO_(COMMAND_FAILED|OUTCOME_UNKNOWN)/);
    await expect
      .poll(() => findLogged("command-stopped").map((line) => line["command"]))
      .toContain(command);
    await expectAllServeWithoutRows();
    expect((await readStatuses()).flatMap(({ problems }) => problems)).toContainEqual(
      expect.stringMatching(`${command} was stopped.*restart`),
    );
  },
);
