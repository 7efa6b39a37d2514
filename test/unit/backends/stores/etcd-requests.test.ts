import { status } from "@grpc/grpc-js";
import { describe, expect, test } from "vitest";
import { EtcdError } from "../../../../src/backends/stores/etcd/failures.ts";
import { resolveOptions } from "../../../../src/backends/stores/etcd/options.ts";
import { put, transaction } from "../../../../src/backends/stores/etcd/transactions.ts";
import {
  hasLinearizableReads,
  losesWrites,
  parseVersion,
} from "../../../../src/backends/stores/etcd/versions.ts";
import type { RequestOp } from "../../../../src/lib/gen/etcdserverpb/rpc.ts";

const writes = (count: number): readonly RequestOp[] =>
  Array.from({ length: count }, (_, at) => put(Buffer.from(`${at}`), Buffer.alloc(0)));

/** As etcd counts the operations of a request: the longest path of lists, added up. */
function operationsOf(list: readonly RequestOp[]): number {
  return (
    list.length +
    Math.max(0, ...list.map(({ requestTxn }) => operationsOf(requestTxn?.success ?? [])))
  );
}

function keysOf(list: readonly RequestOp[]): readonly string[] {
  return list.flatMap(({ requestPut, requestTxn }) =>
    requestPut === undefined ? keysOf(requestTxn?.success ?? []) : [requestPut.key.toString()],
  );
}

test.each([1, 2, 128, 129, 500, 3_969, 3_970, 4_000, 8_193, 17_000])(
  "%i writes are one transaction within etcd's limit",
  (count) => {
    const { success } = transaction([], writes(count), []);
    expect(operationsOf(success)).toBeLessThanOrEqual(128);
    expect(keysOf(success)).toEqual(keysOf(writes(count)));
    expect(success[0]?.requestPut, "etcd compares its quota only with plain writes").toBeDefined();
  },
);

test.each([
  [status.DEADLINE_EXCEEDED, "context deadline exceeded", "lost"],
  [status.UNAVAILABLE, "etcdserver: request timed out", "lost"],
  [status.UNAVAILABLE, "No connection established", "lost"],
  [status.UNAVAILABLE, "etcdserver: no leader", "refused"],
  [status.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded", "full"],
  [status.RESOURCE_EXHAUSTED, "etcdserver: too many requests", "refused"],
  [status.INVALID_ARGUMENT, "etcdserver: too many operations in txn request", "refused"],
  [status.PERMISSION_DENIED, "etcdserver: permission denied", "refused"],
])("error %i, %s: %s", (code, details, fate) => {
  expect(new EtcdError("a:1", { code, details }).fate).toBe(fate);
});

test("recognises releases that can return stale reads or lose writes", () => {
  const version = (text: string) => parseVersion(text) ?? expect.fail(text);
  const stale = ["3.3.27", "3.4.23", "3.4.41", "3.5.27", "3.6.8"];
  const sound = ["3.4.42", "3.5.28", "3.6.9", "3.7.0", "3.8.0-alpha.0", "4.0.0"];
  expect(stale.map((text) => hasLinearizableReads(version(text)))).toEqual(stale.map(() => false));
  expect(sound.map((text) => hasLinearizableReads(version(text)))).toEqual(sound.map(() => true));
  expect(["3.5.0", "3.5.2", "3.5.3"].map((text) => losesWrites(version(text)))).toEqual([
    true,
    true,
    false,
  ]);
  expect(parseVersion("undefined")).toBeUndefined();
});

describe("options", () => {
  const good = { endpoints: ["a:2379"], advertise: "b:50551" };
  test("a prefix ends in a slash", () => {
    expect(resolveOptions({ ...good, prefix: "/x" }).prefix).toBe("/x/");
    expect(resolveOptions(good).prefix).toBe("/tsoracle/");
  });
  test.each([
    [
      { advertise: "0.0.0.0:50551" },
      /0\.0\.0\.0:50551 is a wildcard address that clients cannot connect to/,
    ],
    [{ advertise: "[::]:50551" }, /is a wildcard address/],
    [{ advertise: "b" }, /must be HOST:PORT/],
    [{ endpoints: [] }, /endpoints must be 1 to/],
    [{ user: "a" }, /user and password must be specified together/],
    [{ leaseSeconds: 1 }, /leaseSeconds 1 must be a whole number from 2 to 60/],
    [{ prefix: "" }, /prefix "" must have 1 to 256 characters/],
  ])("%j is refused", (wrong, why) => {
    expect(() => resolveOptions({ ...good, ...wrong })).toThrow(why);
  });
});
