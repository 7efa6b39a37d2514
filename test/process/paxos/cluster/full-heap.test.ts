/** Application nodes whose rows fill a real heap. */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, expect, test, vi } from "vitest";
import { permitCluster } from "../../../support/first-start.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes, type Running } from "../../../support/processes/server-process.ts";
import { isNightly } from "../../../support/seeds.ts";

const script = fileURLToPath(
  new URL("../../../support/processes/programs/filling-node.ts", import.meta.url),
);
// Three nodes near their heap limit spend most of their time collecting garbage.
vi.setConfig({ testTimeout: 300_000 });
const processes = new Processes();
afterEach(() => processes.end());

async function startFull(shape: string) {
  const root = processes.directory();
  permitCluster(join(root, "1"));
  const peers = (await reservePorts(3)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
  const start = (id: number, heapMib = 128) =>
    processes.start([join(root, `${id}`), `${id}`, peers], {
      script,
      env: { NODE_OPTIONS: `--max-old-space-size=${heapMib}` },
    });
  const call = async (node: Running, action: string) =>
    fetch(`http://${await node.serving()}/${action}/${shape}`).then(
      (response) => response.text(),
      async () => `${action} failed: ${(await node.kill()).stderr}`,
    );
  const nodes: [Running, Running, Running] = [start(1), start(2), start(3)];
  const expectAll = async (action: string, result: unknown) =>
    expect(await Promise.all(nodes.map((node) => call(node, action)))).toEqual(
      Array(3).fill(result),
    );
  await expectAll("count", "0");
  expect(await call(nodes[0], "fill")).toMatch(/^TSO_LIMIT_REACHED.*maxStateBytes is 75497472/);
  const count = await call(nodes[0], "count");
  expect(Number(count)).toBeGreaterThan(500);
  await expectAll("count", count);
  return { nodes, start, call, expectAll, count };
}

test.each(isNightly ? ["small", "large", "tuple"] : ["large"])(
  "nodes that are full of %s rows keep serving",
  async (shape) => {
    const { nodes, start, call, expectAll, count } = await startFull(shape);
    // Node 1 restarts from the snapshot of its backup, and the others replay their logs.
    expect(await call(nodes[0], "backup")).toBe("done");
    await expectAll("count", count);
    await Promise.all(nodes.map((node) => node.kill()));
    for (const id of [1, 2, 3]) nodes[id - 1] = start(id);
    await expectAll("count", count);
    expect(await call(nodes[1], "add")).toMatch(/^TSO_LIMIT_REACHED/);
    for (const action of ["remove", "add", "add"]) {
      expect(await call(nodes[1], action)).toBe("done");
    }
    await expectAll("count", count);
  },
);

test("full nodes survive oversized commands, and rewrites during snapshots", async () => {
  const { nodes, call, expectAll, count } = await startFull("large");
  await expectAll("flood", expect.stringMatching(/^TSO_LIMIT_REACHED.*fewer rows/));
  const [rewritten] = await Promise.all([call(nodes[0], "rewrite"), expectAll("backup", "done")]);
  expect(rewritten).toBe("done");
  await expectAll("count", count);
});

test("a node without room for a snapshot names the heap with which it starts", async () => {
  const { nodes, start, call } = await startFull("large");
  const followAdvice = async (heapMib: number) => {
    const { code, stderr } = await start(3, heapMib).ended;
    expect(code, stderr).toBe(1);
    const advice = /a snapshot needs .* --max-old-space-size=(\d+)/.exec(stderr);
    expect(advice, stderr).not.toBeNull();
    const node = start(3, Number(advice?.[1]));
    expect(await call(node, "count")).toBe(await call(nodes[0], "count"));
    await node.kill();
  };
  expect(await call(nodes[2], "backup")).toBe("done");
  await nodes[2].kill();
  await followAdvice(64);
  // After two snapshots, the peers no longer have the entries that node 3 lacks.
  for (const action of ["remove", "backup", "remove", "backup"]) {
    for (const node of nodes.slice(0, 2)) expect(await call(node, action)).toBe("done");
  }
  await followAdvice(128);
});
