/** Whatever was off, or asleep, for days continues with the next number, without a flag. */
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes, type Running } from "../../../support/processes/server-process.ts";
import { isNightly, nightlyOnly } from "../../../support/seeds.ts";

const processes = new Processes();
afterAll(() => processes.end());

const DAY_MS = 86_400_000;
const PRELOAD = new URL("../../../support/processes/programs/shifted-clock.js", import.meta.url)
  .href;

/** For a command whose clock is this many days ahead. */
const ahead = (days: number) => ({
  env: { NODE_OPTIONS: `--import ${PRELOAD}`, CLOCK_DAYS: String(days) },
});

interface Place {
  /** Starts what serves there, with its clock this many days ahead. */
  start(days: number, args?: readonly string[]): Running;
  /** Where clients ask. */
  readonly endpoints: string;
}

async function singleNode(): Promise<Place> {
  const directory = processes.directory();
  const [port] = await reservePorts(1);
  const endpoints = `127.0.0.1:${port}`;
  return {
    endpoints,
    start: (days, args = []) =>
      processes.start(
        ["serve", "file", "--listen", endpoints, "--state-dir", directory, ...args],
        ahead(days),
      ),
  };
}

async function logNode(): Promise<Place> {
  const directory = processes.directory();
  const [port, peer] = await reservePorts(2);
  const endpoints = `127.0.0.1:${port}`;
  const list = ["--peers", `1=127.0.0.1:${peer}`, "--tso-peers", `1=${endpoints}`];
  return {
    endpoints,
    start: (days, args = []) =>
      processes.start(
        ["serve", "paxos", "--node-id", "1", ...list, "--data-dir", directory, ...args],
        ahead(days),
      ),
  };
}

async function cluster(): Promise<Place> {
  const directory = join(processes.directory(), "cluster");
  const ports = await reservePorts(3);
  return {
    endpoints: ports.map((port) => `127.0.0.1:${port}`).join(","),
    start: (days, args = []) =>
      processes.start(
        ["cluster", "--data-dir", directory, "--ports", ports.join(","), ...args],
        ahead(days),
      ),
  };
}

/** Waits until a node serves, and so for the processes and an election. */
async function serves(running: Running): Promise<Running> {
  await running.until("a node served", () =>
    /"event":"serving"/.test(running.stderr) || /^node \d leads/m.test(running.stdout)
      ? true
      : undefined,
  );
  return running;
}

async function ask({ endpoints }: Place, ...words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await processes.run([...words, "--endpoints", endpoints]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  return stdout.trim();
}

async function physicalMs(place: Place): Promise<number> {
  return Number(BigInt(await ask(place, "ts")) >> 18n);
}

test.each([
  ["serve file", "a weekend, a summer and a year", [0, 3, 100, 465], singleNode],
  ...nightlyOnly(["serve paxos", "a year", [0, 365], logNode]),
  ["cluster", "a year", [0, 365], cluster],
] as const)(
  "%s continues after %s, and after a sleep of three days",
  async (name, _, starts, make) => {
    const place = await make();
    let next = 0;
    for (const days of starts) {
      const init = name !== "cluster" && days === 0 ? ["--init"] : [];
      const running = await serves(place.start(days, init));
      expect(await ask(place, "seq", "next", "invoices")).toBe(String(next++));
      expect(await physicalMs(place)).toBeGreaterThan(Date.now() + (days - 1) * DAY_MS);
      if (days === starts.at(-1)) {
        for (const pid of pidsOf(running)) process.kill(pid, "SIGUSR2");
        while ((await physicalMs(place)) < Date.now() + (days + 2) * DAY_MS);
        expect(await ask(place, "seq", "next", "invoices")).toBe(String(next++));
      }
      const { code, stderr } = await running.stop();
      expect(code).toBe(0);
      if (name !== "cluster" && days > 0) expect(stderr).toContain("days after the last reserved");
    }
  },
);

test.runIf(isNightly)(
  "cluster refuses a clock 11 years ahead, until it is told once to accept it",
  async () => {
    const place = await cluster();
    const first = await serves(place.start(0));
    await first.stop();
    const days = 11 * 365;
    const refused = await place.start(days).ended;
    expect(refused.code).toBe(1);
    expect(refused.stderr).toMatch(/more than 3650 days beyond .*--accept-clock-jump/);
    const accepting = await serves(place.start(days, ["--accept-clock-jump"]));
    expect(await physicalMs(place)).toBeGreaterThan(Date.now() + (days - 1) * DAY_MS);
    await accepting.stop();
    const wider = await serves(place.start(2 * days, ["--max-clock-jump", "5000d"]));
    expect(await physicalMs(place)).toBeGreaterThan(Date.now() + (2 * days - 1) * DAY_MS);
    await wider.stop();
  },
);

/** The command, and the nodes that `cluster` has started. */
function pidsOf(running: Running): readonly number[] {
  return [
    running.pid,
    ...[...running.stdout.matchAll(/pid (\d+)\s+log/g)].map(([, pid]) => Number(pid)),
  ];
}
