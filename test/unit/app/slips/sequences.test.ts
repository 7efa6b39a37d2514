/** New claims of sequences that look accidental, and `first` as a floor. */
import { expect, test } from "vitest";
import { defineMachine } from "../../../../src/app/index.ts";
import { takeBlocks } from "../../../../src/oracle/blocks.ts";
import { commandCodec } from "../../../../src/oracle/rules/codec.ts";
import { TestCluster } from "../../../../src/testing/index.ts";
import { TallyMachine } from "../../../support/paxos/tally-machine.ts";

const box = defineMachine({
  state: {},
  sharedSequences: ["*"],
  commands: { take: (_, first: bigint, tx) => tx.nextNumber("k", { first }) },
});

class Register extends TallyMachine {
  override check(): undefined {
    return undefined;
  }

  override apply(): Uint8Array {
    return new Uint8Array();
  }
}

const start = () =>
  TestCluster.start({ machines: () => ({ box, register: new Register() }), nodes: 1, seed: 1 });
const INVALID = { code: "TSO_INVALID_ARGUMENT", outcome: "not-applied" };
const SLIPS = [
  ...["order-undefined", "undefined/17", "order-null", "v2/order-NaN", "order:None", "null"],
  ...["2027/Invalid Date", "order-[object Object]", "17\r", "17\n", "\ufeff17", "\t17"],
];

test("a new claim that looks accidental takes no number", async () => {
  await using cluster = await start();
  const { oracle } = cluster.node(1);
  for (const claim of SLIPS) {
    await expect(oracle.getSeq("k", 1, { claim }), claim).rejects.toMatchObject(INVALID);
    const batch = oracle.getSeqBatch([{ key: "k", count: 1 }], { claim });
    await expect(batch, claim).rejects.toMatchObject(INVALID);
    expect(() => takeBlocks({ key: "k", count: 1, claim })).toThrow(INVALID.code);
  }
  expect(await oracle.peekSeq("k")).toBeUndefined();
});

test("claim: undefined throws, and does not compile", async () => {
  await using cluster = await start();
  const { oracle, machines } = cluster.node(1);
  const { claim } = {} as { claim?: string };
  // @ts-expect-error: the claim may be undefined.
  await expect(oracle.getSeq("k", 1, { claim })).rejects.toMatchObject(INVALID);
  // @ts-expect-error: the claim may be undefined.
  await expect(machines.box.take(0n, { claim })).rejects.toMatchObject(INVALID);
  // @ts-expect-error: the claim may be undefined.
  expect(() => takeBlocks({ key: "k", count: 1, claim })).toThrow(INVALID.code);
});

test("ordinary claims, and random IDs with a placeholder in them, take a number", async () => {
  await using cluster = await start();
  const { oracle, machines } = cluster.node(1);
  const claims = ["order-17/null", "x7-NaN_q", "a-null-b", "annulled", "undefinedly", "Nonesuch"];
  for (const [index, claim] of claims.entries()) {
    expect((await oracle.getSeq("k", 1, { claim })).start).toBe(BigInt(2 * index));
    expect(await machines.box.take(0n, { claim })).toBe(BigInt(2 * index + 1));
  }
  expect((await oracle.getSeq("k", 1, { claim: "acme\t17" })).start).toBe(12n);
});

test("a stored claim keeps its number, although it would be refused as a new one", async () => {
  await using cluster = await start();
  for (const claim of SLIPS) {
    const blocks = [{ key: "k", count: 1 }];
    const request = { type: "claim", blocks, name: claim } as const;
    const command = commandCodec.encode({ type: "claim-blocks", requests: [request] });
    const { register } = cluster.node(1).machines;
    await register.proposeTogether([{ channel: "oracle", command }], new Uint8Array());
  }
  const { oracle } = await cluster.deploy(1, { box, register: new Register() });
  for (const [index, claim] of SLIPS.entries()) {
    expect((await oracle.getSeq("k", 1, { claim })).start).toBe(BigInt(index));
  }
  await expect(oracle.getSeq("k", 1, { claim: "17" })).rejects.toMatchObject(INVALID);
});

test("no call with first receives a lower number, except the retry of a stored claim", async () => {
  await using cluster = await start();
  const { oracle, machines } = cluster.node(1);
  const first = 5_001n;
  expect((await oracle.getSeq("k", 1, { first: 1n, claim: "trial" })).start).toBe(1n);
  const detail = expect.stringMatching(/ 5001\b.* 2\b/);
  const calls = [
    oracle.getSeq("k", 1, { first }),
    oracle.getSeq("k", 1, { first, claim: "new" }),
    oracle.getSeqBatch([{ key: "k", count: 1, first }]),
    oracle.getSeq("k", 1, { first, claim: "trial" }),
  ];
  expect(await Promise.allSettled(calls)).toMatchObject([
    ...Array(3).fill({ reason: { ...INVALID, detail } }),
    { value: { start: 1n } },
  ]);
  await expect(oracle.getSeq("k", 1, { first })).rejects.toMatchObject(INVALID);
  const failed = { code: "TSO_COMMAND_FAILED", detail };
  await expect(machines.box.take(first)).rejects.toMatchObject(failed);
  expect(await machines.box.take(2n)).toBe(2n);
  expect((await oracle.getSeq("k", 1, { first: 3n })).start).toBe(3n);
  expect((await oracle.getSeq("new")).start).toBe(0n);
});
