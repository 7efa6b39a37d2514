/** A sequence that commands use refuses clients, on the Paxos log and on a host's log. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import type { OracleClient } from "../../../src/client/index.ts";
import { channel } from "../../../src/envelope/channel.ts";
import { failpoint } from "../../../src/lib/base/failpoints.ts";
import type { ClaimSeqRequest } from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { ANONYMOUS_CALLER } from "../../../src/lib/grpc/core/service.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { takeBlocks } from "../../../src/oracle/blocks.ts";
import { UNRESTRICTED } from "../../../src/server/access/user.ts";
import type { Serving } from "../../../src/server/requests/serving.ts";
import { answerClaimSeq } from "../../../src/server/rpc/claim-seq.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { property } from "../../support/property.ts";
import { Pods } from "./embedded/pods.ts";

function defineBox(options: object = {}) {
  return defineMachine({
    state: { seats: table<bigint, string>() },
    commands: {
      sell({ seats }, key: string, tx) {
        const number = tx.nextNumber(key, { first: 1n });
        seats.set(number, key);
        return number;
      },
      decline(_, key: string, tx) {
        tx.nextNumber(key);
        tx.refuse("sold out");
      },
    },
    ...options,
  });
}

const box = defineBox();
const MESSAGE = expect.stringContaining("belongs to the commands of machine box");
const REFUSED = { code: "TSO_INVALID_ARGUMENT", outcome: "not-applied", message: MESSAGE };
const FAILURE = { code: Status.INVALID_ARGUMENT, details: MESSAGE };
const blocks = [{ key: "tickets", count: 1 }];

async function claimSeq(serving: Serving, fields: Partial<ClaimSeqRequest["requests"][number]>) {
  const request = { blocks, claim: "", sinceMs: undefined, session: undefined, ...fields };
  const admitted = {
    user: UNRESTRICTED,
    caller: ANONYMOUS_CALLER,
    deny: () => expect.unreachable(),
  };
  const answer = await answerClaimSeq(serving, { requests: [request] }, admitted);
  return answer.ok ? answer.value.answers[0] : expect.unreachable(answer.failure.details);
}

/** Returns a client's ticket, or undefined if it is refused. */
async function take(serving: Serving, claim: string | undefined): Promise<bigint | undefined> {
  if (claim !== undefined) return (await claimSeq(serving, { claim }))?.starts[0];
  const answer = await serving.getBlocks(blocks);
  return answer.ok ? answer.value.starts[0] : undefined;
}

async function expectRefusals(oracle: OracleClient): Promise<void> {
  const calls = [
    oracle.getSeq("tickets"),
    oracle.getSeq("tickets", 2, { first: 1n }),
    oracle.getSeq("tickets", 1, { claim: "new" }),
    oracle.getSeqBatch([{ key: "untouched", count: 1 }, ...blocks]),
  ];
  await Promise.all(calls.map((call) => expect(call).rejects.toMatchObject(REFUSED)));
  expect(await oracle.peekSeq("untouched")).toBeUndefined();
}

describe("on the Paxos log", () => {
  test("every kind of request is refused, but not its neighbours in a call", async () => {
    await using cluster = await TestCluster.start({ machines: { box } });
    const leader = await cluster.serves();
    const { machines, oracle } = cluster.node((leader % 3) + 1);
    await machines.box.sell("tickets");
    const neighbour = oracle.getSeq("visitors");
    await expectRefusals(oracle);
    await expectRefusals(cluster.client());
    const { serving } = cluster.node(leader).server;
    expect(await serving.getBlocks(blocks)).toMatchObject({ failure: FAILURE });
    expect(await neighbour).toMatchObject({ start: 0n });
    expect(await machines.box.sell("tickets")).toBe(2n);
  });

  test("the refusal survives a migration, a snapshot and a new leader", async () => {
    await using cluster = await TestCluster.start({ machines: { box }, nodes: 1 });
    await cluster.node(1).machines.box.sell("tickets");
    const next = { box: defineBox({ version: 2, previous: box }) };
    const node = await cluster.deploy(1, next);
    await cluster.until("version 2 is active", () => node.status().machines[0]?.version === 2);
    await node.log.snapshot({ deadlineMs: 10_000 });
    const restarted = await cluster.deploy(1, next);
    await expectRefusals(restarted.oracle);
    expect(Object.keys(restarted.status().machines[0]?.bytes ?? {})).toEqual(["seats"]);
  });

  test("a failed command reserves nothing", async () => {
    await using cluster = await TestCluster.start({ machines: { box }, nodes: 1 });
    const { machines, oracle } = cluster.node(1);
    await oracle.getSeq("tickets");
    await expect(machines.box.decline("tickets")).rejects.toThrow("sold out");
    expect(await oracle.getSeq("tickets")).toMatchObject({ start: 1n });
  });

  test("retries of requests from before the first command are answered", async () => {
    await using cluster = await TestCluster.start({ machines: { box }, nodes: 1 });
    const { machines, oracle, server } = cluster.node(1);
    const retry = () => cluster.client().getSeq("tickets", 1, { claim: "order", first: 1n });
    await retry();
    const opened = await server.serving.claims.openSession();
    const session = { id: BigInt(opened.ok ? opened.value.id : 0), serial: 1n, done: 0n };
    await claimSeq(server.serving, { session });
    expect(await machines.box.sell("tickets")).toBe(3n);
    expect(await retry()).toMatchObject({ start: 1n });
    expect(await claimSeq(server.serving, { session })).toMatchObject({ starts: [2n] });
    await expectRefusals(oracle);
  });

  test("sharedSequences opens exactly its keys, and only for its own machine", async () => {
    const shared = defineBox({ sharedSequences: ["desk", "tick*"] });
    await using cluster = await TestCluster.start({ machines: { shared, box }, nodes: 1 });
    const { machines, oracle } = cluster.node(1);
    for (const key of ["desk", "desk/2", "tickets"]) await machines.shared.sell(key);
    for (const key of ["desk", "tickets"]) expect((await oracle.getSeq(key)).start).toBe(2n);
    await expect(oracle.getSeq("desk/2")).rejects.toThrow("commands of machine shared");
    await machines.box.sell("tickets");
    await expectRefusals(oracle);
  });
});

test("on a host's log, requests are refused, also by a successor that has run no command", async () => {
  using pods = new Pods();
  const first = await pods.start({ box });
  await first.machines.box.sell("tickets");
  const second = await pods.start({ box });
  for (const { server, log } of [first, second]) {
    await log.lead();
    while (server.serving.state.type !== "serving") await pods.pass(100);
    expect(await server.serving.getBlocks(blocks)).toMatchObject({ failure: FAILURE });
    const { refusal } = (await claimSeq(server.serving, { claim: "new" })) ?? {};
    expect(refusal).toEqual({ code: Status.INVALID_ARGUMENT, message: MESSAGE });
  }
  expect(await first.machines.box.sell("tickets")).toBe(2n);
});

test.each([undefined, "order"])(
  "a request with the claim %j that arrives just before the first round takes no later number",
  async (claim) => {
    await using cluster = await TestCluster.start({ machines: { box }, nodes: 1 });
    const node = cluster.node(await cluster.serves());
    const { serving } = node.server;
    const { reservations } = node.parts.application.findMachine("box").machine;
    const { state } = serving;
    if (state.type !== "serving") expect.unreachable();
    const calls = [{ result: { type: "returned" }, numbers: blocks }];
    const round = Object({ sequences: blocks, batches: [{ calls }] });
    // No command can be timed to this turn, so a grant stands in for its round.
    const taken = take(serving, claim);
    reservations.reserve(round, state.epoch);
    await failpoint("app/before-part"); // A test cluster delays a real round here too.
    await channel(node.log, "oracle").propose(takeBlocks({ key: "tickets", count: 1 }));
    expect([0n, undefined]).toContain(await taken);
  },
);

const request = fc.record({
  claim: fc.constantFrom(undefined, "a", "b"),
  afterMs: fc.constantFrom(0, 0, 1, 2, 5, 10, 20, 40),
});

property(
  "no client takes a number after the first command's, even while that command is in flight",
  fc.property(
    fc.constantFrom("paxos", "host"),
    fc.constantFrom(0, 1, 10),
    fc.array(request, { minLength: 1, maxLength: 8 }),
    async (kind, commandAfterMs, requests) => {
      await using log = await openLog(kind);
      const sold = log.pass(commandAfterMs).then(() => log.sell("tickets"));
      const taken = requests.map(async ({ claim, afterMs }) => {
        await log.pass(afterMs);
        return take(log.serving, claim);
      });
      const first = await sold;
      const starts = await Promise.all(taken);
      expect(starts.filter((start) => start !== undefined && start >= first)).toEqual([]);
      expect(await log.sell("tickets")).toBe(first + 1n);
      // A retry is never refused once its claim has a number.
      const inOrder = [...requests.entries()].sort(([, a], [, b]) => a.afterMs - b.afterMs);
      for (const name of ["a", "b"]) {
        const answers = inOrder.filter(([, { claim }]) => claim === name).map(([at]) => starts[at]);
        expect(new Set(answers).size, `the answers for claim ${name}`).toBeLessThan(2);
      }
    },
  ),
  { runs: 100, quickRuns: 30 },
);

async function openLog(kind: "paxos" | "host") {
  if (kind === "host") {
    const pods = new Pods();
    const { machines, server } = await pods.start({ box });
    while (server.serving.state.type !== "serving") await pods.pass(100);
    pods.appendMs = 8;
    return {
      sell: machines.box.sell,
      serving: server.serving,
      pass: (ms: number) => pods.pass(ms),
      [Symbol.asyncDispose]: async () => pods[Symbol.dispose](),
    };
  }
  const cluster = await TestCluster.start({ machines: { box }, linkDelayMs: 4 });
  const { machines, server } = cluster.node(await cluster.serves());
  await machines.box.sell("other");
  return {
    sell: machines.box.sell,
    serving: server.serving,
    pass: (ms: number) => new Promise<void>((resolve) => cluster.timers.after(ms, resolve)),
    [Symbol.asyncDispose]: () => cluster.end(),
  };
}

test.each([["tickets"], [[""]], [[7]]])("sharedSequences: %j is refused", (keys) => {
  expect(() => defineBox({ sharedSequences: keys })).toThrow(/TSO_INVALID_OPTION: sharedSequences/);
});
