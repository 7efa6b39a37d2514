/** What `tsoracle doctor` finds wrong in etcd. */
import { expect, test } from "vitest";
import { Audit, type Contents } from "../../../../src/backends/stores/etcd/audit.ts";
import { fenceCodec, Keys, leaderCodec } from "../../../../src/backends/stores/etcd/keys.ts";
import { type Head, headCodec } from "../../../../src/backends/stores/shared/head.ts";
import { encodeItem } from "../../../../src/backends/stores/shared/items.ts";
import type { KeyValue } from "../../../../src/lib/gen/etcdserverpb/rpc.ts";
import type { Lease } from "../../../../src/oracle/rules/state.ts";

const keys = new Keys("/o/");
const HEAD: Head = {
  reign: 7n,
  commit: 12,
  ended: [
    { reign: 6n, commit: 3 },
    { reign: 4n, commit: 80 },
  ],
  changes: [
    { type: "high-water", highWater: 1_000 },
    { type: "fence", fence: 7n as never },
  ],
};
const LEASE: Lease = {
  id: 900,
  holder: new Uint8Array([1]),
  holderEpoch: 1n,
  ttlMs: 10,
  bound: 900,
  expiresAtMs: 950,
};

interface Found {
  readonly value: Uint8Array;
  readonly modRevision?: bigint;
  readonly lease?: bigint;
}

/** An oracle in order, by key. */
const SOUND: Readonly<Record<string, Found>> = {
  leader: {
    value: leaderCodec.encode({ reign: 7n, instance: "a", endpoint: "a:1" }),
    lease: 5n,
  },
  fence: { value: fenceCodec.encode({ reign: 7n, instance: "a" }) },
  head: { value: headCodec.encode(HEAD), modRevision: 100n },
  "seq/x": { value: sequence("x", 1n, 9n), modRevision: 100n },
  "lease/900": { value: encodeItem({ type: "lease", lease: LEASE }) },
};

function sequence(key: string, first: bigint, next: bigint): Uint8Array {
  return encodeItem({ type: "sequence", key, first, next });
}

/** Of two numbers, from 8 on. */
function claim(key: string, name: string): Found {
  const claimed = { first: 8n, count: 2, atMs: 1 };
  return { value: encodeItem({ type: "claim", key, name, claim: claimed }) };
}

function audit(changed: Readonly<Record<string, Found | undefined>> = {}): Contents {
  const check = new Audit(keys);
  for (const [name, found] of Object.entries({ ...SOUND, ...changed })) {
    if (found === undefined) continue;
    const { value, modRevision = 50n, lease = 0n } = found;
    const key = Buffer.from(`/o/${name}`);
    const made: KeyValue = {
      key,
      value: Buffer.from(value),
      createRevision: 1n,
      modRevision,
      lease,
    };
    check.add(made);
  }
  return check.finish();
}

test("the audit of a healthy oracle finds no faults, and returns its state", () => {
  const { faults, tables, leader, head } = audit();
  expect(faults).toEqual([]);
  expect(tables).toMatchObject({ highWater: 1_000, sequenceCount: 1, leaseCount: 1 });
  expect(tables.sequence("x")).toEqual({ first: 1n, next: 9n });
  expect(leader?.value.endpoint).toBe("a:1");
  expect(head).toMatchObject({ revision: 100n, value: { commit: 12 } });
});

test("the audit accepts a winner that has not opened the store, no server, and an empty prefix", () => {
  const leader = {
    value: leaderCodec.encode({ reign: 8n, instance: "b", endpoint: "b:1" }),
    lease: 1n,
  };
  const fence = { value: fenceCodec.encode({ reign: 8n, instance: "b" }) };
  expect(audit({ leader, fence }).faults).toEqual([]);
  expect(audit({ leader: undefined }).faults).toEqual([]);
  expect(new Audit(keys).finish().faults).toEqual([]);
});

/** The keys of another oracle, which has written more recently. */
function nest(prefix: string): Readonly<Record<string, Found>> {
  const all = Object.entries({ "claim/01/1:x/order": claim("x", "order"), ...SOUND });
  return Object.fromEntries(
    all.map(([key, { value }]) => [prefix + key, { value, modRevision: 200n }]),
  );
}

test.each(["staging/", "a/b/", "sequel/"])(
  "an oracle under %s is neither damage nor state",
  (prefix) => {
    expect(audit(nest(prefix))).toMatchObject({ faults: [], tables: { sequenceCount: 1 } });
  },
);

test.each(["seq/", "lease/", "claim/a/", "session/"])(
  "an oracle under %s is damage, because servers load its keys",
  (prefix) => {
    expect(audit(nest(prefix)).faults).toContainEqual(expect.stringContaining(`/o/${prefix}fence`));
  },
);

const head = (more: Partial<Head>): Found => ({
  value: headCodec.encode({ ...HEAD, ...more }),
  modRevision: 100n,
});

test.each<readonly [string, Readonly<Record<string, Found | undefined>>]>([
  ["/o/seq/x cannot be read: a stored value", { "seq/x": { value: new Uint8Array([1, 2]) } }],
  ["/o/notes cannot be read", { notes: { value: Buffer.from("hello") } }],
  ["/o/garden/fence cannot be read", { "garden/fence": { value: Buffer.from("hello") } }],
  ["/o/staging2 cannot be read", { ...nest("staging/"), staging2: { value: Buffer.of(1) } }],
  [
    "/o/lease/901 cannot be read: it does not match its key",
    { "lease/901": { value: encodeItem({ type: "lease", lease: LEASE }) } },
  ],
  [
    "/o/seq/x was written at revision 101, after the last commit at revision 100",
    { "seq/x": { value: sequence("x", 1n, 9n), modRevision: 101n } },
  ],
  ["/o/head is missing, although /o/seq/x exists", { head: undefined }],
  ["/o/fence is missing", { fence: undefined }],
  [
    "/o/leader has epoch 7, but the fence has epoch 8",
    { fence: { value: fenceCodec.encode({ reign: 8n, instance: "b" }) } },
  ],
  [
    "/o/leader is not attached to a lease",
    { leader: { value: SOUND["leader"]?.value ?? Buffer.of() } },
  ],
  ["the epochs are out of order: 7, 8, 6, 4", { head: head({ reign: 8n }) }],
  ["the epochs are out of order: 7, 7, 7", { head: head({ ended: [{ reign: 7n, commit: 1 }] }) }],
  [
    "the state was written in epoch 9, but the head has epoch 7",
    { head: head({ changes: [...HEAD.changes, { type: "fence", fence: 9n as never }] }) },
  ],
  [
    'sequence "x" started at 9, but its next value is 1',
    { "seq/x": { value: sequence("x", 9n, 1n) } },
  ],
  [
    'claim "order" has values 8 to 9 of sequence "x", but the next value of that sequence is 9',
    { "claim/01/1:x/order": claim("x", "order") },
  ],
  [
    "/o/claim/01/1:x/order/2 cannot be read: it does not match its key",
    { "claim/01/1:x/order/2": { value: encodeItem({ type: "clock", clock: 1 }) } },
  ],
  ["lease 900 has the bound 900, which is above the high water 0", { head: head({ changes: [] }) }],
])("finds: %s", (fault, changed) => {
  expect(audit(changed).faults).toEqual([expect.stringContaining(fault)]);
});

test("many faults are counted, not listed", () => {
  const bad = Array.from({ length: 50 }, (_, at) => [`x${at}`, { value: Buffer.of(1) }]);
  const { faults } = audit(Object.fromEntries(bad));
  expect(faults).toHaveLength(21);
  expect(faults.at(-1)).toBe("and 30 more");
});

test("a value of a later release is not damage, but a truncated one is", () => {
  const value = headCodec.encode(HEAD);
  expect(() => audit({ head: { value: Uint8Array.of(0x92, 99, 0) } })).toThrow(
    expect.objectContaining({
      code: "TSO_WRONG_FORMAT",
      message: expect.stringContaining("format 99"),
    }),
  );
  expect(audit({ head: { value: value.subarray(0, -3) } }).faults).toContainEqual(
    expect.stringContaining("/o/head cannot be read"),
  );
});
