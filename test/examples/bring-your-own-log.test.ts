/**
 * The log of the example, checked as docs/guides/piggybacking.md says: by the published suites, with
 * nothing but the package.
 */
import { setImmediate as turn } from "node:timers/promises";
import { type ConsensusDriver, logDriver, OracleMachine } from "tsoracle";
import {
  type DriverUnderTest,
  driverConformance,
  type LogsUnderTest,
  logConformance,
  type MakeLogs,
} from "tsoracle/testing";
import { describe, test } from "vitest";
import { LogNode, SharedLog } from "../../examples/bring-your-own-log/log.ts";

describe("three nodes on one log", () => {
  for (const { name, run } of logConformance(threeNodes)) test(name, run);
});

describe("an oracle on one of them", () => {
  for (const { name, run } of driverConformance(oracle)) test(name, run);
});

/** Node 0 leads at first; the test decides who does later. */
async function threeNodes(machineOf: Parameters<MakeLogs>[0]): Promise<LogsUnderTest> {
  const log = new SharedLog();
  const ways = [new Way(log), new Way(log), new Way(log)];
  const start = (node: number): LogNode =>
    new LogNode({ node, log: ways[node] ?? log, machine: machineOf(node) });
  const nodes = [start(0), start(1), start(2)];
  let primary = 0;
  const lead = async (node: number): Promise<void> => {
    primary = node;
    await nodes[node]?.lead();
  };
  await lead(0);
  return {
    logs: nodes,
    close: (node) => nodes[node]?.close(),
    depose: async () => {
      const way = ways[primary];
      way?.lose(true);
      await lead((primary + 1) % 3);
      way?.lose(false);
    },
    isolate: async (node) => {
      ways[node]?.cut();
      if (node === primary) await lead((node + 1) % 3);
    },
    rejoin: (node) => ways[node]?.restore(),
    restart: async (ended) => {
      for (const node of ended) nodes[node]?.close();
      const started = ended.map((node) => {
        nodes[node] = start(node);
        return nodes[node];
      });
      await lead(primary);
      return started;
    },
    cleanUp: () => {
      for (const node of nodes) node.close();
    },
  };
}

async function oracle(): Promise<DriverUnderTest> {
  const log = new SharedLog();
  const other = new LogNode({ node: 2, log, machine: new OracleMachine() });
  const open = async (): Promise<{ readonly node: LogNode; readonly driver: ConsensusDriver }> => {
    const machine = new OracleMachine();
    const node = new LogNode({ node: 1, log, machine });
    await node.lead();
    return { node, driver: logDriver({ log: node, machine }) };
  };
  let { node, driver } = await open();
  return {
    driver,
    reopen: async () => {
      await driver.close();
      node.close();
      ({ node, driver } = await open());
      return driver;
    },
    depose: () => other.lead(),
    lead: () => node.lead(),
    cleanUp: () => {
      node.close();
      other.close();
    },
  };
}

/** A node's way to the log. While it is cut, questions wait, and so do answers. */
class Way extends SharedLog {
  readonly #log: SharedLog;
  #open: Promise<void> = Promise.resolve();
  #loses = false;
  restore: () => void = () => undefined;

  constructor(log: SharedLog) {
    super();
    this.#log = log;
  }

  cut(): void {
    this.#open = new Promise((resolve) => {
      this.restore = resolve;
    });
  }

  /** Whether an append is stored without being acknowledged. */
  lose(loses: boolean): void {
    this.#loses = loses;
  }

  override begin(...asked: Parameters<SharedLog["begin"]>): Promise<void> {
    return this.#through(() => this.#log.begin(...asked));
  }

  override async append(...asked: Parameters<SharedLog["append"]>): Promise<boolean> {
    const isTaken = await this.#through(() => this.#log.append(...asked));
    if (this.#loses) throw new Error("the connection broke");
    return isTaken;
  }

  override end(): ReturnType<SharedLog["end"]> {
    return this.#through(() => this.#log.end());
  }

  /**
   * What is followed comes later than what is asked for: a node may lead no more, and not have read
   * it.
   */
  override async read(count: number): ReturnType<SharedLog["read"]> {
    const lines = await this.#through(() => this.#log.read(count));
    await turn();
    return lines;
  }

  async #through<T>(ask: () => Promise<T>): Promise<T> {
    await this.#open;
    const answer = await ask();
    await this.#open;
    return answer;
  }
}
