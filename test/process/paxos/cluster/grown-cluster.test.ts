/** One node becomes three, five and three again, while the same clients continue. */
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../../src/client/index.ts";
import { CallLoad } from "../../../support/processes/call-load.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { until } from "../../../support/until.ts";

const processes = new Processes();
let client: OracleClient | undefined;
afterAll(async () => {
  await client?.close();
  await processes.end();
});

test("a single node grows to five and shrinks to three under load", {
  timeout: 170_000,
}, async () => {
  const root = processes.directory();
  const ports = await reservePorts(10);
  const nodes = [1, 2, 3, 4, 5].map((id) => ({
    id,
    endpoint: `127.0.0.1:${ports[id - 1]}`,
    address: `127.0.0.1:${ports[id + 4]}`,
    directory: join(root, `${id}`),
  }));
  const [first, ...others] = nodes;
  if (first === undefined) return expect.fail("there is a first node");
  const endpoints = nodes.map(({ endpoint }) => endpoint);

  const old = join(root, "single");
  const single = processes.start([
    "serve",
    "file",
    "--listen",
    first.endpoint,
    "--state-dir",
    old,
    "--init",
  ]);
  await single.serving();
  client = OracleClient.connect(endpoints, { deadlineMs: 60_000 });
  const before = new CallLoad(client, 2);
  await before.progress(20);
  await single.stop();
  const running = [
    processes.start([
      ...["serve", "paxos", "--node-id", "1", "--peers", `1=${first.address}`],
      ...["--tso-peers", `1=${first.endpoint}`, "--data-dir", first.directory, "--move-from", old],
    ]),
  ];
  await before.progress(20);
  expect(await before.end()).toEqual([]);
  const load = new CallLoad(client, 2, "later orders");

  /** Repeated as an operator would, until the new node has caught up. */
  const admin = async (...args: readonly string[]): Promise<void> => {
    const command = ["admin", ...args, "--endpoints", endpoints.join(",")];
    await until(command.join(" "), async () => {
      const { code, stderr } = await processes.run(command);
      if (code !== 0) process.stdout.write(`${args.join(" ")}: ${stderr}`);
      return code === 0 || undefined;
    });
    await load.progress(20);
  };
  for (const { id, endpoint, address, directory } of others) {
    const place = ["--listen", endpoint, "--peer-listen", address, "--data-dir", directory];
    const node = processes.start(["serve", "paxos", "--join", first.address, ...place]);
    running.push(node);
    await node.logged("cluster-joined");
    await admin("promote", `${id}`);
  }
  await admin("remove", "1");
  await admin("remove", "2");
  for (const node of running.slice(0, 2)) await node.stop();
  await load.progress(20);

  expect(await load.end()).toEqual([]);
  process.stdout.write(`the restart: ${before.figures()}\n1 -> 5 -> 3: ${load.figures()}\n`);
  const report = await processes.run([
    "status",
    "--json",
    "--endpoints",
    endpoints.slice(2).join(","),
  ]);
  expect(report).toMatchObject({ code: 0 });
});
