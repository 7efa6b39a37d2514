// Writes commands of 1 MB to a node on RocksDB whose state machine is empty, and prints the median
// resident memory of each step in MB. Arguments: a new directory, the steps, and the MB per step.
import { randomBytes } from "node:crypto";
import { MemoryNetwork, PaxosNode } from "tsoracle";
import { openRocksdb } from "tsoracle/storage/rocksdb";

const [directory, steps, stepMb] = process.argv.slice(2);
const nothing = () => undefined;
const node = await PaxosNode.start({
  storage: await openRocksdb({ directory, node: 1 }),
  machine: {
    apply: () => new Uint8Array(0),
    capture: () => ({ chunks: () => [new Uint8Array(1)], release: nothing }),
    stage: () => {
      throw new Error("a new node has no snapshot to restore");
    },
  },
  peers: "1=one:1",
  init: true,
  transport: async (claim, receiver) =>
    new MemoryNetwork().open({ claim, receiver, address: "one:1" }),
  // A busy disk must not end the leadership.
  core: { diskStallTicks: 60_000, progressTicks: 120_000 },
});
for await (const { role } of node.leadership()) if (role === "leader") break;

const command = randomBytes(1e6);
for (let step = 0; step < Number(steps); step++) {
  const samples = [];
  while (samples.length < Number(stepMb)) {
    const result = await node.propose(command);
    if (result.type !== "applied") throw new Error(JSON.stringify(result));
    samples.push(Math.round(process.memoryUsage.rss() / 1e6));
  }
  samples.sort((a, b) => a - b);
  process.stdout.write(`${samples[Math.floor(samples.length / 2)]}\n`);
}
await node.close();
