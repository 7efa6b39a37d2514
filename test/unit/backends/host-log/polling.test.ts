/** The pauses between the reads of a backend whose `read` ends after a page. */
import { expect, test } from "vitest";
import type { LogBackend } from "../../../../src/backends/host-log/options.ts";
import { Hosts } from "../../../support/host-log/hosts.ts";

/** Starts a host whose reads are timed, and can be made to fail. */
async function startPolling(hosts: Hosts, init = false) {
  let times: number[] = [];
  let isFailing = false;
  const backend: LogBackend = {
    ...hosts.backend,
    read(from, signal) {
      times.push(hosts.timers.now());
      if (isFailing) throw new Error("the connection was lost");
      return hosts.backend.read(from, signal);
    },
  };
  const { log } = await hosts.start({ backend, init });
  await hosts.pass(100);
  return {
    log,
    fail() {
      isFailing = true;
    },
    /** Returns the pauses between the reads of the next `ms`. */
    async measurePauses(ms: number): Promise<number[]> {
      times = [];
      await hosts.pass(ms);
      return times.slice(1).map((time, at) => Math.round(time - (times[at] ?? 0)));
    },
  };
}

test("an idle leader reads every 10 ms and a follower every 50 ms, also after a change of leader", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  const first = await startPolling(hosts, true);
  const second = await startPolling(hosts);
  for (const [leader, follower] of [
    [first, second],
    [second, first],
  ] as const) {
    await leader.log.lead();
    await hosts.pass(100);
    expect(Math.max(...(await leader.measurePauses(1_000)))).toBe(10);
    expect(Math.max(...(await follower.measurePauses(1_000)))).toBe(50);
  }
});

test("a leader backs off while its reads fail", async () => {
  using hosts = new Hosts({ isConsecutive: true });
  const leader = await startPolling(hosts, true);
  leader.fail();
  expect(await leader.measurePauses(200)).toContain(100);
});
