/**
 * A log node that proposes entries from its own process. Runs as a child process of the benchmark.
 * Once there is a leader, reports whether this node is the leader. Replies to each load with its
 * results.
 *
 *     node --import tsx bench/support/log-node.ts NODE PEERS DIRECTORY
 */
import { grpcTransport, openWal, PaxosNode, type StateMachine } from "tsoracle";
import { type Load, runCalls } from "./sides.ts";

const ENTRY_BYTES = 100;

const [id = "", peers = "", directory = ""] = process.argv.slice(2);
const counter: StateMachine = {
  apply: (command) => command.subarray(0, 1),
  capture: () => ({ chunks: () => [], release: () => undefined }),
  stage: () => ({
    write: () => undefined,
    finish: () => ({ install: () => undefined, discard: () => undefined }),
    discard: () => undefined,
  }),
};
const own =
  peers
    .split(",")
    .find((peer) => peer.startsWith(`${id}=`))
    ?.slice(id.length + 1) ?? "";
const storage = await openWal({ directory, node: Number(id) });
const node = await PaxosNode.start({
  storage,
  peers,
  machine: counter,
  transport: grpcTransport({ listen: own }),
});

process.on("message", async (task: Load | { readonly memory: true }) => {
  process.send?.("memory" in task ? process.memoryUsage.rss() : await runCalls(propose, task));
});
process.on("disconnect", () => process.exit());

for await (const leadership of node.leadership()) {
  if (leadership.role === "unknown") continue;
  process.send?.({ leads: leadership.role === "leader" });
  break;
}

async function propose(): Promise<void> {
  const outcome = await node.propose(new Uint8Array(ENTRY_BYTES));
  if (outcome.type !== "applied") {
    throw new Error(`a proposal was ${outcome.type}: ${outcome.reason}`);
  }
}
