/**
 * The smallest program on a `PaxosNode`: a counter whose state is kept in the log of a single node.
 * The counter keeps its value across restarts and crashes. With three nodes it would also survive
 * the loss of a node: see replicated-map.ts.
 *
 *     npx tsx examples/single-node.ts              uses a temporary directory
 *     npx tsx examples/single-node.ts DIRECTORY    keeps the data in DIRECTORY
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { MemoryNetwork, openWal, PaxosNode, type StateMachine } from "tsoracle";

/** After every start, the log calls `apply` with the same commands in the same order. */
class Counter implements StateMachine {
  count = 0;

  apply(command: Uint8Array): Uint8Array {
    this.count += command[0] ?? 0;
    return Buffer.from(`${this.count}`);
  }

  // `capture` takes a snapshot, and `stage` restores one. This state fits in a single chunk.
  capture() {
    const frozen = Buffer.from(`${this.count}`);
    return { chunks: () => [frozen], release: () => undefined };
  }

  stage() {
    let count = 0;
    const install = (): void => {
      this.count = count;
    };
    const discard = (): void => undefined;
    const write = (chunk: Uint8Array): void => {
      count = Number(Buffer.from(chunk));
    };
    return { write, finish: () => ({ install, discard }), discard };
  }
}

async function run(directory: string, init: boolean): Promise<void> {
  const counter = new Counter();
  const storage = await openWal({ directory, node: 1 });
  // A single node has no peers, so it needs no real network. Several nodes would use
  // `grpcTransport({ listen })`.
  const network = new MemoryNetwork();
  const node = await PaxosNode.start({
    storage,
    machine: counter,
    peers: "1=alone:1",
    // A single node forms a new cluster only with `init`. Pass it on the first start only, so that
    // a node that has lost its directory fails instead of starting empty.
    init,
    transport: network.transport("alone:1"),
  });
  for await (const { role } of node.leadership()) if (role === "leader") break;

  await node.barrier(); // waits until all previously decided entries are applied
  console.log(`start ${storage.boot} on this directory: the counter is ${counter.count}`);
  for (const amount of [1, 2, 3]) {
    const outcome = await node.propose(Buffer.of(amount));
    // "not-applied" is safe to retry; after "unknown", the command may still be applied
    if (outcome.type !== "applied")
      throw new Error(`adding ${amount}: ${outcome.type}, ${outcome.reason}`);
    console.log(
      `added ${amount} with entry ${outcome.slot}: the counter is ${Buffer.from(outcome.result)}`,
    );
  }
  await node.close();
}

const [chosen] = process.argv.slice(2);
const directory = chosen ?? mkdtempSync(`${tmpdir()}/single-node-`);
await run(directory, true);
await run(directory, false); // the second start recovers the state from the directory
if (chosen === undefined) rmSync(directory, { recursive: true });
