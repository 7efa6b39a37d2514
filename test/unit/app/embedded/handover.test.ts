import { expect, test } from "vitest";
import { decodeRecord } from "../../../../src/backends/host-log/record.ts";
import { readinessOf } from "../../../../src/server/findings/readiness.ts";
import { FaultyProcess } from "../../../support/host-log/faulty-process.ts";
import { countTo, ledger, Pods } from "./pods.ts";

const ELECTION_TIMEOUT_MS = 3_000;
const FROM_START = { from: "start" };

type Pod = Awaited<ReturnType<typeof startPod>>;

function startPod(pods: Pods, options: Parameters<Pods["start"]>[1] = {}) {
  return pods.start({ ledger }, options);
}

/** Returns the virtual time that one call takes. */
async function timeCall(pods: Pods, pod: Pod): Promise<number> {
  const began = pods.hosts.timers.now();
  await pod.machines.ledger.issue("a");
  return pods.hosts.timers.now() - began;
}

test("in a rolling deploy, no call waits for a tenth of the election timeout", async () => {
  using pods = new Pods();
  pods.appendMs = 5;
  const running = [await startPod(pods), await startPod(pods), await startPod(pods)];
  const waits: number[] = [];
  for (const _ of countTo(6)) {
    const at = running.findIndex(({ log }) => log.status().role === "leader");
    const [leader = expect.fail()] = running.splice(at, 1);
    let isClosed = false;
    const callers = running.map(async (pod) => {
      while (!isClosed) waits.push(await timeCall(pods, pod));
      waits.push(await timeCall(pods, pod));
    });
    await pods.pass(100);
    await leader.close();
    isClosed = true;
    await Promise.all(callers);
    running.push(await startPod(pods));
  }
  expect(Math.max(...waits)).toBeLessThan(ELECTION_TIMEOUT_MS / 10);
  const numbers = await running[0]?.read((views) => [...views.ledger.invoices.keys()]);
  expect(numbers).toEqual(countTo(waits.length));
});

// A node that has results to acknowledge closes later than an idle one.
test.each(["idle", "busy"])(
  "after a leader and its %s follower have closed together, a start leads immediately",
  async (kind) => {
    for (let gapMs = 0; gapMs < 150; gapMs += 10) {
      using pods = new Pods();
      pods.appendMs = 20;
      const leader = await startPod(pods);
      const follower = await startPod(pods);
      await timeCall(pods, kind === "busy" ? follower : leader);
      await pods.pass(500);
      await Promise.all([leader.close(), pods.pass(gapMs).then(follower.close)]);
      await pods.pass(1_000);
      const waitMs = await timeCall(pods, await startPod(pods));
      expect(waitMs, `with ${gapMs} ms between the stops`).toBeLessThan(ELECTION_TIMEOUT_MS / 10);
    }
  },
);

test.each([
  ["app.close()", 5_500, (pod: Pod) => pod.close()],
  ["app.close()", 1_500, (pod: Pod) => pod.close()],
  ["server.close()", 1_500, (pod: Pod) => pod.server.close()],
])("after %s, no successor overtakes a write that takes %i ms", async (_, writeMs, close) => {
  using pods = new Pods();
  const leader = await startPod(pods);
  const follower = await startPod(pods);
  let copy: unknown;
  let begun = 0;
  const write = async (key: unknown) => {
    await pods.pass(++begun === 1 ? writeMs : 5);
    copy = key;
  };
  for (const { consume } of [leader, follower]) {
    consume("ledger", "copy", ({ writes }) => write(writes[0]?.key), FROM_START);
  }
  await pods.pass(2_000);
  await leader.machines.ledger.issue("open");
  await leader.machines.ledger.issue("paid");
  await close(leader);
  await pods.pass(10_000);
  expect(copy).toBe(2);
});

test("a leader hands over once its handler has obeyed its signal", async () => {
  using pods = new Pods();
  const leader = await startPod(pods);
  const follower = await startPod(pods);
  const { wait } = pods.hosts.timers;
  leader.consume("ledger", "out", (_, { signal }) => wait(60_000, signal), FROM_START);
  await timeCall(pods, leader);
  await pods.pass(500);
  await leader.close();
  expect(await timeCall(pods, follower)).toBeLessThan(ELECTION_TIMEOUT_MS / 10);
});

test("neither a follower's stop nor a late copy of a marker deposes a leader", async () => {
  using pods = new Pods();
  const first = await startPod(pods);
  const second = await startPod(pods);
  await first.close();
  await timeCall(pods, second);
  const { epoch } = second.log.status();
  const third = await startPod(pods);
  await startPod(pods); // It would take over.
  await Promise.all([third.read(() => undefined), third.close()]);
  const markers = pods.hosts.log.entries.filter(
    ({ bytes }) => decodeRecord(bytes).body.type === "marker",
  );
  for (const { bytes } of markers) await pods.hosts.backend.append(bytes);
  await pods.pass(1_000);
  expect(second.log.status()).toMatchObject({ role: "leader", epoch });
});

test("a node without an election timeout does not take over", async () => {
  using pods = new Pods();
  const leader = await startPod(pods);
  const { log } = await startPod(pods, { electionTimeoutMs: Number.POSITIVE_INFINITY });
  await leader.close();
  await pods.pass(10_000);
  expect(log.status().role).toBe("follower");
});

test("a leader whose log is silent closes without waiting for its deadline", async () => {
  using pods = new Pods();
  const { close } = await startPod(pods);
  pods.appendMs = 600_000;
  const began = pods.hosts.timers.now();
  await close();
  expect(pods.hosts.timers.now() - began).toBeLessThan(1_500);
});

test.each([
  [9_000, true],
  [30_000, false],
])("after %i ms without the log, a follower's readiness is %s", async (outageMs, isReady) => {
  using pods = new Pods();
  const leader = await startPod(pods);
  const { epoch } = leader.log.status();
  const process = new FaultyProcess(pods.hosts);
  const { server, log, read } = await startPod(pods, { process });
  process.cut(outageMs + 1);
  read(() => undefined).catch(() => undefined);
  await pods.pass(outageMs);
  expect(readinessOf(server.readings()).isReady).toBe(isReady);
  expect(log.status().leader).toBe(isReady ? 1 : undefined);

  await pods.pass(2_000);
  expect(readinessOf(server.readings()).isReady).toBe(true);
  expect(leader.log.status()).toMatchObject({ role: "leader", epoch });
});
