/**
 * `scripts/checks/check-readme.ts` runs the demo and own-log, `test/smoke/three-nodes.test.ts` runs
 * paxos-piggyback, and paxos-standalone and the two failover properties have their own files.
 */
import { epoch, memoryDriver } from "tsoracle";
import { OracleClient } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";
import { describe, expect, onTestFinished, test } from "vitest";
import { readShownOutput } from "../support/manual.ts";
import { exampleOutput as output } from "../support/processes/examples.ts";

describe("each example runs, and prints the expected output", () => {
  test("embedded-server: a claim keeps its number through attach, also after a restart", async () => {
    const text = await output("embedded-server");
    expect(text.replace(/timestamp \d+/g, "timestamp T").split("\n")).toEqual([
      "first start: timestamp T",
      "  order-1 has invoice number 0",
      "  order-2 has invoice number 1",
      "  order-1 has invoice number 0",
      "second start: timestamp T",
      "  order-2 has invoice number 1",
      "  order-3 has invoice number 2",
      "",
    ]);
    const [firstTimestamp = "0", secondTimestamp = "0"] = text.match(/(?<=timestamp )\d+/g) ?? [];
    expect(BigInt(firstTimestamp)).toBeGreaterThan(0n);
    expect(BigInt(secondTimestamp)).toBeGreaterThan(BigInt(firstTimestamp));
  });

  test("paxos-embedded: the client continues with the next leader, and nothing is skipped", async () => {
    const [first = "", stopped = "", second = "", ...rest] = (await output("paxos-embedded")).split(
      "\n",
    );
    const [, leader] =
      /^node ([123]) leads: 100 increasing timestamps, and orders 0 to 99$/.exec(first) ?? [];
    const [, successor] =
      /^node ([123]) leads: 100 higher timestamps, and orders 100 to 199$/.exec(second) ?? [];
    expect(leader).toBeDefined();
    expect(stopped).toBe(`node ${leader} is stopped`);
    expect(successor).toBeDefined();
    expect(successor).not.toBe(leader);
    expect(rest).toEqual([""]);
  });

  test("simulate-your-machine: a correct machine passes, and the wrong answer of a broken one is shown", async () => {
    const text = await output("simulate-your-machine", "10");
    expect(text).toMatch(
      /^Warehouse: 10 seeds, [1-9]\d* commands, .*: no failure\nForgetful: fails with seed \d+: equal-results: /,
    );
    const [, found] = /found: '(.*)'/.exec(text) ?? [];
    const [, expected] = /expected: '(.*)'/.exec(text) ?? [];
    expect(JSON.parse(found ?? "")).not.toEqual(JSON.parse(expected ?? ""));
  });

  test("replicated-map: no key is lost when the leader is killed", async () => {
    const lines = (await output("replicated-map")).split("\n");
    const [, killed] =
      /^100 keys are written. Node ([123]) is the leader, and is killed with SIGKILL$/.exec(
        lines[0] ?? "",
      ) ?? [];
    const [, successor] =
      /^100 more keys are written. Node ([123]) is the new leader$/.exec(lines[1] ?? "") ?? [];
    expect(killed).toBeDefined();
    expect(successor).toBeDefined();
    expect(successor).not.toBe(killed);
    expect(lines.slice(2)).toEqual([
      "all 200 keys are read from each of the 3 nodes: 0 missing",
      "",
    ]);
  });

  test("merge-shards: only the naive reader loses events, although the leader is killed", async () => {
    const text = await output("merge-shards");
    const [first, second] = text.match(/\S+(?= is the leader)/g) ?? [];
    const count = Number(/(\d+) events were committed/.exec(text)?.[1]);
    expect(second).not.toBe(first);
    expect(count).toBeGreaterThanOrEqual(200);
    expect(text.split("\n")).toEqual([
      `100 events are merged, and ${first} is the leader`,
      `${first} is killed with SIGKILL`,
      `100 events are merged, and ${second} is the leader`,
      `${count} events were committed`,
      `the reader that waits for the locks delivered ${count}, each once and in order`,
      expect.stringMatching(/^the naive reader lost [1-9]\d*$/),
      "",
    ]);
  });

  test("raw-claims: a repeated claim keeps its number", async () => {
    expect(await output("raw-claims")).toBe(describeClaims(0));
  });

  test("raw-claims: the client passes a node that knows no leader, and follows a hint", async () => {
    const [leader, follower, isolated] = await Promise.all([serve(), serve(), serve()]);
    follower.driver.follow({ epoch: epoch(2n), endpoint: leader.address });
    isolated.driver.loseLeader();
    const client = OracleClient.connect(leader.address, { deadlineMs: 60_000 });
    onTestFinished(() => client.close());
    await client.getSeq("trial/invoices", 7);
    expect(await output("raw-claims", isolated.address, follower.address)).toBe(describeClaims(7));
  });

  test("failover-demo: timestamps increase across a change of leaders and a clock that goes back", async () => {
    const lines = (await output("failover-demo")).split("\n");
    expect(lines.filter((line) => line.includes("not leader"))).toHaveLength(2);
    expect(lines).toContain("4 timestamps, strictly increasing");
  });

  test("adopt-a-raft-log: the series continues, also after a restart from a new snapshot", async () => {
    expect(await output("adopt-a-raft-log/main")).toBe(readShownOutput("adopt-a-raft-log"));
  });

  test("custom-driver: a second writer takes over without a gap", async () => {
    expect(await output("custom-driver")).toBe(readShownOutput("custom-store"));
  });

  test("custom-store: the store passes the drivers' suite", async () => {
    expect(await output("custom-store/conformance")).toMatch(/ pass [1-9]\d*\b.* fail 0\b/s);
  });
});

async function serve() {
  const driver = memoryDriver();
  const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
  onTestFinished(() => server.close());
  return { driver, address: server.address ?? "" };
}

function describeClaims(first: number): string {
  return [
    `order-4711 has number ${first}`,
    `order-4712 has number ${first + 1}`,
    `order-4711 still has number ${first}`,
    "",
  ].join("\n");
}
