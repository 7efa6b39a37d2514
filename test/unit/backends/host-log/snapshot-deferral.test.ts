/** When the entries of reads make a snapshot of a large state due, with the default options. */
import { expect, test } from "vitest";
import type { HostLogOptions } from "../../../../src/backends/host-log/options.ts";
import { encodeMarker } from "../../../../src/backends/host-log/record.ts";
import { markUnbounded } from "../../../../src/backends/host-log/unbounded.ts";
import { HOUR_MS } from "../../../../src/lib/platform/format.ts";
import { ledger, readInvoices } from "../../../support/host-log/defined-ledger.ts";
import { Hosts } from "../../../support/host-log/hosts.ts";

/** The default of `snapshotEntries`. */
const ENTRIES = 10_000;
/** An entry without commands, as a read on another node appends. */
const READ = encodeMarker("bookmark", "reader");
/** A quarter of this state is as large as twice `ENTRIES` reads. */
const STATE_BYTES = 8 * ENTRIES * READ.length;

/** One leader, which has just saved a large state on a log without a size limit. */
class Site {
  readonly hosts = new Hosts({ isConsecutive: true });
  /** The number of snapshots since that one. */
  saves = 0;
  /** The time by which the nodes' clocks have jumped ahead. */
  skippedMs = 0;

  async start(options: Partial<HostLogOptions> = {}) {
    const { backend, timers } = this.hosts;
    const saveSnapshot = (position: number, bytes: Uint8Array) => {
      this.saves += 1;
      return backend.saveSnapshot(position, bytes);
    };
    const host = await this.hosts.start(
      // The mark must survive a wrapper, with which the guide limits trims.
      { backend: { ...markUnbounded(backend), saveSnapshot }, ...options },
      { timers: { ...timers, now: () => timers.now() + this.skippedMs } },
    );
    await host.log.lead();
    return host;
  }

  async fill(options: Partial<HostLogOptions> = {}) {
    const host = await this.start({ init: true, ...options });
    await this.hosts.write("x".repeat(STATE_BYTES));
    await host.log.barrier();
    await host.log.compact();
    this.saves = 0;
    return host;
  }

  async append(count: number, bytes: Uint8Array): Promise<void> {
    for (let each = 0; each < count; each++) await this.hosts.backend.append(bytes);
    await this.hosts.pass(2_000);
  }

  async skip(ms: number): Promise<void> {
    this.skippedMs += ms;
    await this.hosts.pass(10_000);
  }

  [Symbol.dispose](): void {
    this.hosts[Symbol.dispose]();
  }
}

test("reads rewrite the state only once they have a quarter of its size", async () => {
  using site = new Site();
  await site.fill();
  await site.append(1.9 * ENTRIES, READ);
  expect(site.saves).toBe(0);
  await site.append(0.2 * ENTRIES, READ);
  expect(site.saves).toBe(1);
});

test("reads defer a snapshot for two hours, and no longer", async () => {
  using site = new Site();
  await site.fill();
  await site.append(ENTRIES, READ);
  await site.skip(2 * HOUR_MS - 60_000);
  expect(site.saves).toBe(0);
  await site.skip(60_000);
  expect(site.saves).toBe(1);
});

test("a node that has restored the state defers snapshots too", async () => {
  using site = new Site();
  await (await site.fill()).log.close();
  await site.start();
  await site.append(ENTRIES, READ);
  expect(site.saves).toBe(0);
});

test("the entries of other writers are not deferred", async () => {
  using site = new Site();
  await site.fill();
  await site.append(ENTRIES, Buffer.from("a"));
  expect(site.saves).toBe(1);
});

test("the leader's commands count, and its reads do not", async () => {
  using site = new Site();
  const host = await site.fill();
  await site.append(ENTRIES - 50, Buffer.from("a"));
  for (let each = 0; each < 50; each++) await host.log.barrier();
  await site.hosts.pass(100);
  expect(site.saves).toBe(0);
  for (let each = 0; each < 50; each++) await host.issue(`order ${each}`);
  await site.hosts.pass(100);
  expect(site.saves).toBe(1);
});

test("an explicit snapshotEntries counts every entry", async () => {
  using site = new Site();
  await site.fill({ snapshotEntries: ENTRIES });
  await site.append(ENTRIES, READ);
  expect(site.saves).toBe(1);
});

test.each([
  { limit: 2.5 * ENTRIES, snapshotEntries: undefined },
  { limit: 1_000, snapshotEntries: 200 },
])("reads do not fill a stream of at most $limit entries", async ({ limit, snapshotEntries }) => {
  using hosts = new Hosts({ isConsecutive: true });
  const append = async (bytes: Uint8Array) => {
    if (hosts.log.entries.length >= limit) throw new Error("the stream is full");
    return hosts.backend.append(bytes);
  };
  const backend = { ...hosts.backend, append };
  const { app, log } = await hosts.startEmbedded(
    { ledger },
    { init: true, backend, snapshotEntries },
  );
  await hosts.write("x".repeat(2 * STATE_BYTES));
  await log.barrier();
  await log.compact();
  for (let reads = 0; reads < 2 * limit; reads += limit / 20) {
    for (let each = 0; each < limit / 20; each++) await append(READ);
    expect(await readInvoices(app)).toEqual([]);
    await hosts.pass(200);
  }
  expect(await app.machines.ledger.issue("a")).toBe(1n);
});
