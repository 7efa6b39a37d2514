/** The option `init`, and what a failed first start or recovery leaves. */
import { describe, expect, test } from "vitest";
import type { HostLogOptions, LogBackend } from "../../../../src/backends/host-log/options.ts";
import { NoData } from "../../../../src/lib/base/first-start.ts";
import { Hosts } from "../../../support/host-log/hosts.ts";

const REPLAY = { position: 0, replay: true };
const USED = /^TSO_INVALID_OPTION.*already has data, but the option init .* remove it/;

/** Issues one receipt for each order, and returns the running leader. */
async function serve(hosts: Hosts, ...orders: readonly string[]) {
  const host = await hosts.start({ init: true });
  await hosts.pass(100);
  for (const order of orders) expect(await host.issue(order)).toMatchObject({ type: "applied" });
  return host;
}

/** Starts a node, and returns the number that it issues next. */
async function issueNext(
  hosts: Hosts,
  init: HostLogOptions["init"] = false,
): Promise<number | undefined> {
  const { log, issue, journal } = await hosts.start({ init });
  await log.lead();
  await hosts.pass(100);
  expect(await issue("next")).toMatchObject({ type: "applied" });
  await log.close();
  return journal.lines.at(-1)?.number;
}

/**
 * Runs `work` on a backend that never answers from a given step on, as if the process were killed.
 * Each request has two steps, before and after its effect.
 * @returns whether `work` was killed before it had finished
 */
async function killAt(hosts: Hosts, step: number, work: (backend: LogBackend) => Promise<unknown>) {
  const { backend } = hosts;
  let steps = 0;
  const pass = () => (steps++ < step ? undefined : new Promise<never>(() => undefined));
  const send = async <T>(request: () => Promise<T>): Promise<T> => {
    await pass();
    const reply = await request();
    await pass();
    return reply;
  };
  await work({
    ...backend,
    append: (bytes) => send(() => backend.append(bytes)),
    saveSnapshot: (position, bytes) => send(() => backend.saveSnapshot(position, bytes)),
    loadSnapshot: () => send(() => backend.loadSnapshot()),
    async *read(from, signal) {
      await pass();
      yield* backend.read(from, signal);
    },
  }).catch((error: unknown) => expect(error).toMatchObject({ code: "TSO_DEADLINE" }));
  return steps > step;
}

test("a start without data names the storage and a remedy that exists, and writes nothing", async () => {
  using hosts = new Hosts();
  const backend = { ...hosts.backend, location: "the bucket biling" };
  const error = await hosts.start({ backend }).catch((error: unknown) => error);
  expect(error).toBeInstanceOf(NoData);
  expect(String(error)).toMatch(/TSO_INVALID_OPTION: the bucket biling has no data.*option init/);
  expect(String(error)).not.toMatch(/tsoracle init|--init/);
  await expect(hosts.start()).rejects.toThrow("the backend's snapshot storage has no data");
  expect(hosts.log.entries).toEqual([]);
  expect(await hosts.backend.loadSnapshot()).toBeUndefined();
});

describe.each([true, false])("with consecutive positions: %s", (isConsecutive) => {
  test("init is refused after a command that only the log has, and the leader continues", async () => {
    using hosts = new Hosts({ isConsecutive });
    const leader = await serve(hosts, "a");
    for (const init of [true, { position: hosts.log.last }]) {
      await expect(hosts.start({ init })).rejects.toThrow(USED);
    }
    expect(await leader.issue("b")).toMatchObject({ type: "applied" });
    expect(await issueNext(hosts)).toBe(2);
  });

  test("init is refused after a command that only the snapshot has", async () => {
    using hosts = new Hosts({ isConsecutive });
    const { log } = await serve(hosts, "a");
    await log.compact();
    await log.close();
    const { last } = hosts.log;
    await expect(hosts.start({ init: true })).rejects.toThrow(USED);
    expect(hosts.log.last).toBe(last);
  });

  test("init is refused after a command in a snapshot that is saved during the start", async () => {
    using hosts = new Hosts({ isConsecutive });
    const { log } = await serve(hosts, "a");
    const outdated = [await hosts.backend.loadSnapshot()];
    await log.compact();
    await log.close();
    const loadSnapshot = async () => outdated.pop() ?? hosts.backend.loadSnapshot();
    const backend = { ...hosts.backend, loadSnapshot };
    await expect(hosts.start({ backend, init: true })).rejects.toThrow(USED);
  });

  test("a first start is repeated with init after it was killed at any step", async () => {
    for (let step = 0, isKilled = true; isKilled; step++) {
      using hosts = new Hosts({ isConsecutive });
      isKilled = await killAt(hosts, step, (backend) => hosts.open({ backend, init: true }));
      expect(await issueNext(hosts, true), `at step ${step}`).toBe(0);
    }
  });

  test("init is accepted after a bid, heartbeats and the entries of other writers", async () => {
    using hosts = new Hosts({ isConsecutive });
    const { log } = await hosts.open({ init: true });
    await hosts.write("of another writer");
    await hosts.pass(5_000);
    expect(log.status().role).toBe("leader");
    await log.close();
    expect(await issueNext(hosts, true)).toBe(0);
  });

  test("init replays a log whose snapshots alone were lost only on request, and once", async () => {
    using hosts = new Hosts({ isConsecutive });
    await (await serve(hosts, "a", "b")).log.close();
    await hosts.replaceStorage();
    await expect(hosts.start()).rejects.toThrow(NoData);
    await expect(hosts.start({ init: true })).rejects.toThrow(/^TSO_INVALID_OPTION.*replay: true/);
    expect(await hosts.backend.loadSnapshot()).toBeUndefined();
    expect(await issueNext(hosts, REPLAY)).toBe(2);
    await expect(hosts.start({ init: REPLAY })).rejects.toThrow(USED);
  });

  test("init replays a log whose leader has outlived a mistaken recovery", async () => {
    using hosts = new Hosts({ isConsecutive });
    const { log } = await serve(hosts, "a");
    const snapshot = await log.backup();
    const backend = hosts.log.connect(isConsecutive);
    await expect(hosts.recover({ backend, snapshot, skip: 1 })).rejects.toThrow("TSO_LOCKED");
    await hosts.pass(3_000);
    await log.close();
    await hosts.replaceStorage();
    expect(await issueNext(hosts, REPLAY)).toBe(1);
  });

  /** Issues the receipts 0 to 2, and then loses the last two, or the whole log. */
  async function lose(hosts: Hosts, loss: "tail" | "log") {
    const { log, issue } = await serve(hosts, "a");
    const kept = loss === "tail" ? hosts.log.last : 0;
    const snapshot = await log.backup();
    for (const order of ["b", "c"]) await issue(order);
    await log.close();
    hosts.log.loseAfter(kept);
    await hosts.replaceStorage();
    return { snapshot, sequences: { receipts: 3n } };
  }

  async function expectNoStart(hosts: Hosts): Promise<void> {
    await expect(hosts.start()).rejects.toThrow(NoData);
    for (const init of [true, { position: hosts.log.last }]) {
      await expect(hosts.start({ init })).rejects.toThrow("TSO_STORAGE");
    }
    expect(await hosts.backend.loadSnapshot()).toBeUndefined();
  }

  describe.each(["tail", "log"] as const)("after the loss of the %s", (loss) => {
    test("a recovery that is killed at any step leaves the whole state or no start", async () => {
      const reached = new Set<string>();
      for (let step = 0, isKilled = true; isKilled; step++) {
        using hosts = new Hosts({ isConsecutive });
        const options = await lose(hosts, loss);
        const { last } = hosts.log;
        isKilled = await killAt(hosts, step, (backend) => hosts.recover({ ...options, backend }));
        const isWhole = (await hosts.backend.loadSnapshot()) !== undefined;
        const inLog = hosts.log.last === last ? "nothing" : "markers";
        const left = isWhole ? "the state" : inLog;
        reached.add(left);
        if (left === "markers") await expectNoStart(hosts);
        if (isWhole) await expect(hosts.recover(options)).rejects.toThrow("it is complete");
        else await hosts.recover(options);
        await expect(hosts.start({ init: true })).rejects.toThrow(USED);
        expect(await issueNext(hosts), `at step ${step}`).toBe(3);
      }
      expect([...reached]).toEqual(["nothing", "markers", "the state"]);
    });

    test("a refused recovery leaves no start, even if a stopped leader's record arrives late", async () => {
      using hosts = new Hosts({ isConsecutive });
      const { snapshot, sequences } = await lose(hosts, loss);
      const late = hosts.log.entries.at(-1);
      await expect(hosts.recover({ snapshot })).rejects.toThrow("Nothing was changed");
      if (late !== undefined) await hosts.backend.append(late.bytes);
      await expect(hosts.start({ init: true })).rejects.toThrow("Repeat the recovery");
      await hosts.recover({ snapshot, sequences });
      expect(await issueNext(hosts)).toBe(3);
    });
  });
});
