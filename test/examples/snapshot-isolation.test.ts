import { setImmediate } from "node:timers/promises";
import { Timestamps } from "tsoracle/client";
import { describe, expect, test } from "vitest";
import {
  MvccStore,
  type Transaction,
  WriteConflict,
} from "../../examples/snapshot-isolation/mvcc-store.ts";
import { readShownOutput } from "../support/manual.ts";
import { exampleOutput } from "../support/processes/examples.ts";

test("snapshot-isolation: every snapshot has the same sum while the leader is killed", async () => {
  const output = await exampleOutput("snapshot-isolation");
  const [first, second] = output.match(/\S+(?= is the leader)/g) ?? [];
  expect(second).not.toBe(first);
  expect(output.split("\n")).toEqual([
    `200 transfers are committed, and ${first} is the leader`,
    `${first} is killed with SIGKILL`,
    `200 transfers are committed, and ${second} is the leader`,
    expect.stringMatching(/^\d{3,} transfers committed, and [1-9]\d* aborted by conflicts$/),
    expect.stringMatching(/^\d{2,} snapshots, 0 with a sum other than 1000$/),
    "",
  ]);
});

test("the earlier of two writers keeps its snapshot, and is aborted", async () => {
  const output = await exampleOutput("snapshot-isolation/conflict");
  expect(output).toBe(readShownOutput("snapshot-isolation"));
});

describe("while the response with a commit timestamp is delayed", () => {
  /** Commits a = 1. Then starts to commit a = 2, whose timestamp is granted but not delivered. */
  async function delayCommit() {
    let last = 0n;
    let delay: Promise<void> | undefined;
    const store = new MvccStore({
      async getTs() {
        const granted = ++last;
        const delivered = delay;
        delay = undefined;
        await delivered;
        return Timestamps.of(granted);
      },
    });
    await store.transact((tx) => tx.set("a", 1));
    const response = { deliver: (): void => undefined, fail: (_: Error): void => undefined };
    const writer = store.transact((tx) => {
      tx.set("a", 2);
      delay = new Promise((deliver, fail) => Object.assign(response, { deliver, fail }));
    });
    await setImmediate();
    return { store, writer, response };
  }
  const read = (tx: Transaction) => tx.get("a");

  test("a reader with a higher start timestamp waits for the commit, and sees it", async () => {
    const { store, writer, response } = await delayCommit();
    const reader = store.transact(read);
    await setImmediate();
    response.deliver();
    expect(await reader).toBe(2);
    await writer;
  });

  test("a second writer of the key aborts, and writes none of its keys", async () => {
    const { store, writer, response } = await delayCommit();
    const second = store.transact((tx) => {
      tx.set("b", 3);
      tx.set("a", 3);
    });
    await expect(second).rejects.toThrow(WriteConflict);
    response.deliver();
    await writer;
    expect(await store.transact((tx) => Promise.all([read(tx), tx.get("b")]))).toEqual([
      2,
      undefined,
    ]);
  });

  test("a failure of the call writes nothing, and unlocks the key", async () => {
    const { store, writer, response } = await delayCommit();
    const reader = store.transact(read);
    await setImmediate();
    response.fail(new Error("no leader"));
    await expect(writer).rejects.toThrow("no leader");
    expect(await reader).toBe(1);
    await store.transact((tx) => tx.set("a", 3));
    expect(await store.transact(read)).toBe(3);
  });
});
