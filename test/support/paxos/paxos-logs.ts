/**
 * `PaxosNode`s in one process as the logs of a conformance test, with every method that the suite
 * can use: leaders can be deposed, nodes isolated and restarted.
 */
import { invariant } from "../../../src/lib/base/invariant.ts";
import type { ReplicatedLog, StateMachine } from "../../../src/log.ts";
import type { PaxosNode } from "../../../src/paxos/node/node.ts";
import type { LogsUnderTest, MakeLogs } from "../../../src/testing/conformance/log-hooks.ts";
import { NodeWorld } from "./node-world.ts";

export interface PaxosLogsOptions {
  /** @defaultValue 3 */
  readonly nodes?: number;
  /** Wraps the machine of the suite for a node. */
  readonly machineOf?: (machine: StateMachine, node: number) => StateMachine;
  /** Wraps the log of a node for the suite. */
  readonly logOf?: (log: PaxosNode, node: number) => ReplicatedLog;
}

const CORE = {
  // Elections are quick, but a leader that receives nothing keeps leading for long: so another one
  // is elected while it still believes that it leads.

  heartbeatTicks: 2,
  electionTicks: 10,
  campaignTicks: 20,
  graceTicks: 10,
  hintTicks: 5,
  probationTicks: 5,
  retransmitTicks: 10,
  checkQuorumTicks: 1_000,
  readTicks: 1_000,
  // Snapshots are frequent and few messages are kept for an isolated node, so it needs a snapshot
  // when it rejoins.
  snapshotEntries: 40,
  maxInflightMessages: 4,
  maxAcceptBytes: 512,
};

/** The errors of the two tests in which the suite's machine fails, and must stop its node. */
const BROKEN_MACHINE = /the machine of this test has a bug|returned null/;

export function paxosLogs({
  nodes = 3,
  machineOf = (machine) => machine,
  logOf = (log) => log,
}: PaxosLogsOptions = {}): MakeLogs {
  return async (witnessOf): Promise<LogsUnderTest> => {
    const world = new NodeWorld(nodes);
    const start = async (node: number): Promise<ReplicatedLog> => {
      const machine = machineOf(witnessOf(node), node);
      // With equal timeouts, all followers campaign together. An isolated leader that rejoins then
      // reads a prepare on every link, which deposes it before any delayed reply has an effect.
      const core = { ...CORE, electionTicks: CORE.electionTicks + 4 * (nodes - 1 - node) };
      const { node: log } = await world.start(node + 1, { machine, core });
      log.done.catch((error: unknown) => {
        if (BROKEN_MACHINE.test(String(error))) void world.expectFailure(log);
      });
      return logOf(log, node);
    };
    const isolated = new Set<number>();
    const hold = (node: number, held: boolean): void => {
      if (held) isolated.add(node);
      else isolated.delete(node);
      for (const id of world.ids) {
        if (id !== node + 1) world.network.hold(`node-${node + 1}:7000`, `node-${id}:7000`, held);
      }
    };
    const depose = async (): Promise<void> => {
      const { node } = await world.leader();
      const epoch = node.status().epoch;
      invariant(epoch !== undefined, "a leader has an epoch");
      hold(node.node - 1, true);
      await world.until("another node leads", () =>
        world.ids.some((id) => (world.running(id).node.status().epoch ?? 0n) > epoch),
      );
      // Messages in flight are lost, so the old leader steps down before it can learn its entries'
      // fate.
      for (const id of world.ids) world.network.cut(`node-${node.node}:7000`, `node-${id}:7000`);
      hold(node.node - 1, false);
      await world.until("the old leader has stepped down", () => node.status().epoch !== epoch);
    };
    const logs: ReplicatedLog[] = [];
    for (let node = 0; node < nodes; node++) logs.push(await start(node));
    return {
      logs,
      close: (node) => world.running(node + 1).node.close(),
      depose,
      isolate: (node) => hold(node, true),
      rejoin: (node) => hold(node, false),
      restart: async (all) => {
        for (const node of all) world.crash(node + 1);
        const restarted: ReplicatedLog[] = [];
        for (const node of all) restarted.push(await start(node));
        return restarted;
      },
      compact: async (node) => {
        await world.running(node + 1).node.snapshot({ deadlineMs: 600_000 });
        // The messages that are held for an isolated node have the compacted entries.
        for (const other of isolated) {
          world.network.cut(`node-${node + 1}:7000`, `node-${other + 1}:7000`);
        }
      },
      refuses: true,
      cleanUp: () => world.end(),
    };
  };
}
