/**
 * The published conformance suite for logs, on `PaxosNode`: one node, three nodes, and one channel
 * of a log that several state machines share.
 */
import { describe, test } from "vitest";
import { channel } from "../../../src/envelope/channel.ts";
import { envelope } from "../../../src/envelope/envelope.ts";
import { logConformance } from "../../../src/testing/conformance/log.ts";
import { ListMachine } from "../../support/paxos/node-world.ts";
import { paxosLogs } from "../../support/paxos/paxos-logs.ts";

describe("three nodes", () => {
  for (const { name, needs, run } of logConformance(paxosLogs())) {
    // A node appends to its own log, so there is no reply to lose.
    if (needs !== "loseReply") test(name, run);
  }
});

describe("a single node", () => {
  for (const { name, needs, run } of logConformance(paxosLogs({ nodes: 1 }))) {
    if (needs === undefined || needs === "restart") test(name, run);
  }
});

describe("a channel of three nodes, alongside another", () => {
  const make = paxosLogs({
    machineOf: (witness) => envelope({ witness, list: new ListMachine() }),
    logOf: (node) => channel(node, "witness"),
  });
  for (const { name, needs, run } of logConformance(make)) {
    if (needs !== "loseReply" && needs !== "refuses") test(name, run);
  }
});
