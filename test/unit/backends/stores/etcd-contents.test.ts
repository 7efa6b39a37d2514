/** Reading a large state from etcd. */
import { expect, test, vi } from "vitest";
import { readPages } from "../../../../src/backends/stores/etcd/contents.ts";
import { Keys } from "../../../../src/backends/stores/etcd/keys.ts";
import { EtcdMembers } from "../../../../src/backends/stores/etcd/members.ts";
import type { Member } from "../../../../src/backends/stores/etcd/wire.ts";
import type { RangeRequest } from "../../../../src/lib/gen/etcdserverpb/rpc.ts";

const keys = new Keys("/o/");
const many = (count: number, keyOf: (at: number) => Buffer): readonly Buffer[] =>
  Array.from({ length: count }, (_, at) => keyOf(at));
const claims = (count: number): readonly Buffer[] => many(count, (at) => keys.claim("a", `${at}`));
const sequences = many(4_500, (at) => keys.sequence(`${at}`));
const answers = many(4_500, (at) => keys.answer(256, at));

test.each([
  ["2,000 claims", keys.claims, claims(2_000), 1],
  ["4,000 claims", keys.claims, claims(4_000), 2],
  ["40,000 claims", keys.claims, claims(40_000), 8],
  ["keys without folders", keys.sequences, sequences, 3],
  ["one crowded folder", keys.sessions, [...answers, ...many(300, (id) => keys.session(id))], 36],
  ["all kinds", keys.all, [...claims(9_000), ...sequences, ...answers, keys.head], 12],
])("%s: each key is read once, in order, in few round trips", async (_, prefix, all, tripsMax) => {
  const stored = all.map(String).sort();
  let trips = 0;
  let trip: Promise<void> | undefined;
  const member: Member = {
    endpoint: "e:1",
    call: async (_method, request) => {
      // Requests that are sent together are answered together.
      trip ??= new Promise((resolve) => setImmediate(resolve)).then(() => {
        trips += 1;
        trip = undefined;
      });
      await trip;
      const { key, rangeEnd, limit } = request as RangeRequest;
      const from = String(key);
      const to = String(rangeEnd);
      const found = stored.filter((each) => each >= from && each < to);
      const kvs = found.slice(0, Number(limit)).map((each) => ({ key: Buffer.from(each) }));
      return { kvs, more: kvs.length < found.length } as never;
    },
    follow: async () => true,
    version: async () => undefined,
    close: () => undefined,
  };
  const read: string[] = [];
  const onProgress = vi.fn();
  const part = { prefix, revision: 1n, onProgress };
  const pages = readPages(new EtcdMembers([member], undefined), keys, part);
  for await (const page of pages) read.push(...page.map(({ key }) => String(key)));
  expect(read).toEqual(stored);
  expect(onProgress.mock.calls.length).toBeGreaterThanOrEqual(trips);
  expect(trips).toBeLessThanOrEqual(tripsMax);
});
