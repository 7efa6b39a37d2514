/** Who may be told that a leadership still lasts, where the store answers beside its commits. */
import { expect, test } from "vitest";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import type { FencedStore } from "../../../../src/oracle/driver.ts";
import { storeDriver } from "../../../../src/oracle/drivers/store.ts";
import type { OracleCommand } from "../../../../src/oracle/rules/command.ts";

const OURS = 1n as Epoch;
const ONE: OracleCommand = { type: "sequence", groups: [[{ key: "a", count: 1 }]] };

/** A store with a fence that the test raises, and questions that it holds up. */
class AskedStore implements FencedStore {
  fence = 1n;
  hold: Promise<void> | undefined;
  left: AbortSignal | undefined;
  readonly confirm = async (epoch: Epoch): Promise<boolean> => {
    const leads = this.fence === epoch;
    await this.hold;
    return leads;
  };

  async open(): Promise<[]> {
    return [];
  }

  async commit(_: unknown, epoch: Epoch): Promise<"committed" | "fenced"> {
    return this.fence === epoch ? "committed" : "fenced";
  }

  async *leadership({ signal }: { signal?: AbortSignal | undefined } = {}) {
    this.left = signal;
    yield { role: "leader", epoch: OURS } as const;
    await new Promise((resolve) => signal?.addEventListener("abort", resolve));
  }

  async close(): Promise<void> {}
}

async function leading(store: AskedStore) {
  const driver = storeDriver(store);
  const events = driver.leadership()[Symbol.asyncIterator]();
  await events.next();
  expect(await driver.confirm(OURS, { view: true })).toBe(true);
  return { driver, events };
}

test("a commit does not prove leadership to callers that arrive after it has begun", async () => {
  const store = new AskedStore();
  const { driver } = await leading(store);
  const held = Promise.withResolvers<void>();
  store.hold = held.promise;
  const first = driver.confirm(OURS);
  await turns();
  const second = driver.confirm(OURS);
  await driver.submit(ONE);
  expect(await second, "the commit began after the question").toBe(true);

  store.fence = 2n; // another server takes over, and grants
  const third = driver.confirm(OURS);
  store.hold = undefined;
  held.resolve();
  expect([await first, await third]).toEqual([true, false]);
});

test("a permanent store failure ends the leadership, even while a subscriber waits for an event", async () => {
  const store = new AskedStore();
  const { driver, events } = await leading(store);
  const next = events.next();
  store.commit = () => Promise.reject(new OracleError("TSO_STORAGE", "etcd was set back"));
  await driver.submit(ONE);
  await expect(next).rejects.toThrow("etcd was set back");
  expect(store.left?.aborted).toBe(true);
});

async function turns(): Promise<void> {
  for (let turn = 0; turn < 5; turn++) await new Promise(setImmediate);
}
