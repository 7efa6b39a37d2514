/**
 * The standalone cluster, checked from outside: three real processes, and clients made from
 * `proto/` alone, which share no code with `src`.
 */

import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { status } from "@grpc/grpc-js";
import { afterEach, expect, test } from "vitest";
import { clusterClient, packed, type RawClient } from "../../../../examples/raw-client.ts";
import {
  checkTimestampOrder,
  type TimestampGrant,
} from "../../../../src/testing/checkers/oracle.ts";
import { checkSequence, type SequenceRequest } from "../../../../src/testing/checkers/sequences.ts";
import { permitCluster } from "../../../support/first-start.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes, type Running } from "../../../support/processes/server-process.ts";

const processes = new Processes();
afterEach(() => processes.end());

const IDS = [1, 2, 3] as const;
type Id = (typeof IDS)[number];
const CALLERS = 8;
/** Answers of each kind that a caller must get before the next thing happens. */
const ANSWERS = 20;

test("clients that know only the .proto files follow the leader's hints through a kill and a restart, and nothing repeats or is lost", async () => {
  const ports = await reservePorts(6);
  const endpointOf = (id: Id): string => `127.0.0.1:${ports[id - 1]}`;
  const listOf = (from: number): string =>
    IDS.map((id) => `${id}=127.0.0.1:${ports[from + id - 1]}`).join(",");
  const root = processes.directory();
  permitCluster(join(root, "1"));
  const nodes = new Map<Id, Running>();
  const start = (id: Id): void => {
    const flags = {
      "node-id": id,
      peers: listOf(3),
      "tso-peers": listOf(0),
      "data-dir": join(root, `${id}`),
    };
    nodes.set(
      id,
      processes.start([
        "serve",
        "paxos",
        ...Object.entries(flags).flatMap(([name, value]) => [`--${name}`, `${value}`]),
      ]),
    );
  };
  /** The first of these nodes that serves, in this life of its process. */
  const leaderAmong = (ids: readonly Id[]): Promise<Id> =>
    Promise.race(
      ids.map(
        (id) =>
          nodes
            .get(id)
            ?.leading()
            .then(() => id) ?? Promise.reject(new Error(`node ${id} was not started`)),
      ),
    );

  for (const id of IDS) start(id);
  for (const id of IDS) {
    const client = clusterClient([endpointOf(id)]);
    await client.call("getTs", { count: 1 }); // two of the three can only say who leads
    client.close();
  }

  const callers = Array.from(
    { length: CALLERS },
    () => new Caller([endpointOf(1), endpointOf(2), endpointOf(3)]),
  );
  const working = callers.map((caller) => caller.work());
  const waitForProgress = () =>
    Promise.race([
      Promise.all(callers.map((caller) => caller.answered(ANSWERS))),
      Promise.all(working),
    ]); // or one has failed
  await waitForProgress();

  const first = await leaderAmong(IDS);
  await nodes.get(first)?.kill();
  await waitForProgress();

  const second = await leaderAmong(IDS.filter((id) => id !== first));
  start(first);
  expect(await nodes.get(second)?.stop()).toMatchObject({ code: 0 });
  await waitForProgress();

  for (const caller of callers) caller.stop();
  await Promise.all(working);
  expect(checkTimestampOrder(callers.flatMap(({ timestamps }) => timestamps))).toEqual([]);
  expect(
    checkSequence({ requests: callers.flatMap(({ sequences }) => sequences) }).violations,
  ).toEqual([]);
});

/** Asks for a timestamp and a number of one sequence in turn, and writes down what it was told. */
class Caller {
  readonly timestamps: TimestampGrant[] = [];
  readonly sequences: SequenceRequest[] = [];
  readonly #client: RawClient;
  #isStopped = false;

  constructor(endpoints: readonly [string, ...string[]]) {
    this.#client = clusterClient(endpoints);
  }

  async work(): Promise<void> {
    while (!this.#isStopped) {
      const invokedAt = process.hrtime.bigint();
      const reply = await this.#client.call("getTs", { count: 2 });
      this.timestamps.push({
        first: packed(reply),
        count: Number(reply["count"]),
        invokedAt,
        respondedAt: process.hrtime.bigint(),
      });
      await this.#takeNumber();
    }
    this.#client.close();
  }

  /** Until `count` more numbers have come. */
  async answered(count: number): Promise<void> {
    const numbers = (): number =>
      this.sequences.filter(({ answer }) => answer !== undefined).length;
    for (const wanted = numbers() + count; numbers() < wanted;) await delay(5);
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #takeNumber(): Promise<void> {
    const blocks = [{ key: "orders", count: 1 }];
    const invokedAt = process.hrtime.bigint();
    try {
      const reply = await this.#client.call("getSeq", blocks[0]);
      const answer = {
        starts: [BigInt(reply["start"] ?? 0)],
        respondedAt: process.hrtime.bigint(),
      };
      this.sequences.push({ blocks, invokedAt, answer });
    } catch (error) {
      // the number may be taken, and no caller has it
      expect(error).toMatchObject({ code: status.UNAVAILABLE });
      this.sequences.push({ blocks, invokedAt });
      await delay(20);
    }
  }
}
