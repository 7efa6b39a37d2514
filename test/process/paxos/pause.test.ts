/** E7 with real processes and sockets. Pings time out within a block, as they do in a long one. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { type LogProcess, LogProcesses } from "../../support/processes/log-processes.ts";
import { reservePorts } from "../../support/processes/ports.ts";

let processes: LogProcesses;
let nodes: LogProcess[];
let leader: LogProcess;

beforeEach(async () => {
  processes = new LogProcesses();
  const addresses = (await reservePorts(3)).map((port) => `127.0.0.1:${port}`);
  const peers = addresses.map((address, index) => `${index + 1}=${address}`).join();
  const transport = { keepaliveMs: 1_000, keepaliveTimeoutMs: 2_500 };
  nodes = addresses.map((listen, index) =>
    processes.start({
      node: index + 1,
      peers,
      listen,
      transport,
      directory: processes.directory(index),
    }),
  );
  await processes.apply(nodes, "first");
  for (const node of nodes) await node.commands();
  leader = await processes.until("one leads", () => nodes.find(({ leads }) => leads));
}, 60_000);
afterEach(() => processes.end());

test("a leader keeps its epoch when it blocks, and its entry then blocks every node", async () => {
  const { epoch } = await leader.status();
  expect(await leader.propose("block 4000", 5_000)).toMatchObject({ type: "applied", epoch });
  for (const node of nodes) expect(await node.commands()).toContain("block 4000");
  expect(await leader.propose("last")).toMatchObject({ type: "applied", epoch });
}, 60_000);

test.each([0, 2])(
  "a paused leader that is killed after %i followers lost it is replaced",
  async (count) => {
    const followers = nodes.filter((node) => node !== leader);
    const proposed = leader.propose("never", 600_000).catch(() => "killed");
    await processes.until("it blocks", () => leader.findLine(/^blocking$/));
    for (const follower of followers.slice(0, count)) {
      await processes.until("it is silent", () => follower.findLine(/was silent for/));
    }
    await leader.kill();
    await processes.apply(followers, "next");
    expect(await proposed).toBe("killed");
  },
  90_000,
);
