/**
 * Members come and go while clients take timestamps, sequences and leases. Processes are killed at
 * random moments, `tsoracle admin replace` too. Longer:
 *
 *     npm run build && ROUNDS=10 npx vitest run test/process/paxos/cluster/replace-members.test.ts
 */
import { setTimeout as delay } from "node:timers/promises";
import { afterEach, expect, test } from "vitest";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { ClusterRun } from "../../../support/processes/cluster-run.ts";
import { type Machine, Machines } from "../../../support/processes/machines.ts";
import { ProcessorWaits } from "../../../support/processes/processor-waits.ts";
import type { Running } from "../../../support/processes/server-process.ts";
import { until } from "../../../support/until.ts";
import { durationMs, failedOutside, interruptions, type Period } from "./interruptions.ts";

/** In each, all nodes are replaced. */
const ROUNDS = Number(process.env["ROUNDS"] ?? 1);
const SEED = Number(process.env["SEED"] ?? Date.now() % 1_000_000);
const LOAD = { processes: 2, callers: 24, progress: 40, knowsAll: true };

/** Clients are without an answer for less than this, whatever is done to the members. */
const INTERRUPTION_MS = 500;
/** Some calls have less time than an interruption may take. */
const LEAST_DEADLINE_MS = 1_000;
/** About as long as `admin replace` takes. */
const KILL_WITHIN_MS = 1_500;
const VICTIMS = ["old", "new", "leader", "command"] as const;
type Victim = (typeof VICTIMS)[number];

const prng = createPrng(SEED);
const now = (): bigint => process.hrtime.bigint();

interface Change extends Period {
  readonly what: string;
}

/** A cluster under load, and what was done to it. */
class Changes {
  readonly machines: Machines;
  readonly run: ClusterRun<Machines>;
  readonly #waits: ProcessorWaits;
  readonly #began = now();
  readonly #changes: Change[] = [];
  readonly #kills: Period[] = [];

  private constructor(machines: Machines, run: ClusterRun<Machines>) {
    this.machines = machines;
    this.run = run;
    this.#waits = new ProcessorWaits(() => [...machines.pids, ...run.pids]);
  }

  static async start(count: number, founders: number): Promise<Changes> {
    const machines = await Machines.of(count);
    machines.found(founders);
    return new Changes(machines, await ClusterRun.on(machines, SEED, LOAD));
  }

  async during(what: string, act: () => Promise<void>): Promise<void> {
    const from = now();
    await act();
    this.#changes.push({ what, from, to: now() });
    await this.run.progress();
  }

  /** Starts a node there on an empty disk. @returns the id that the cluster gives to it */
  join(machine: Machine): Promise<number> {
    machine.join(this.machines.addresses(this.machines.all.length));
    return machine.memberId();
  }

  async admin(...args: readonly (string | number)[]): Promise<void> {
    const { code, stderr } = await this.machines.admin(...args.map(String)).ended;
    expect(code, stderr).toBe(0);
  }

  async voters(): Promise<readonly number[]> {
    const status = await (await this.machines.waitForLeader()).status();
    const members = status?.log?.members ?? [];
    return members.filter(({ voter }) => voter).map(({ node }) => node);
  }

  async kill(process: Machine | Running): Promise<void> {
    const from = now();
    await process.kill();
    this.#kills.push({ from, to: from + BigInt(INTERRUPTION_MS * 1e6) });
  }

  /** Ends the load. Callers were told nothing wrong, and did not wait for long. */
  async check(): Promise<void> {
    const violations = await this.run.findViolations();
    this.#waits.stop();
    const { seen } = this.run;
    const long = this.#changes.filter((change) => {
      const all = interruptions(seen, change);
      const longestMs = Math.round(all[0] === undefined ? 0 : durationMs(all[0]));
      process.stdout.write(`${change.what}: at most ${longestMs} ms without an answer\n`);
      return all.some((each) => this.#causedMs(each) >= INTERRUPTION_MS);
    });
    process.stdout.write(`${this.run.figures()}\n`);
    const failed = failedOutside(seen, [{ from: 0n, to: this.#began }, ...this.#kills]).filter(
      (call) => this.#causedMs({ from: call.invokedAt, to: call.respondedAt }) >= LEAST_DEADLINE_MS,
    );
    expect({ violations: violations.slice(0, 3), failed: failed.slice(0, 3), long }).toEqual({
      violations: [],
      failed: [],
      long: [],
    });
  }

  /** Without the time that processes had to wait for others on this machine. */
  #causedMs(period: Period): number {
    return durationMs(period) - this.#waits.between(period.from, period.to);
  }
}

let changes: Changes | undefined;
afterEach(() => changes?.run.end());

test(`${ROUNDS * 3} nodes are replaced, one after another, while processes are killed`, {
  timeout: 120_000 + ROUNDS * 120_000,
}, async ({ onTestFailed }) => {
  onTestFailed(() => changes?.run.save());
  changes = await Changes.start(6, 3);
  const { all } = changes.machines;
  const victims = Array.from({ length: ROUNDS * 3 }, (_, turn) => VICTIMS[turn % VICTIMS.length]);
  for (const [turn, victim = "command"] of shuffled(victims).entries()) {
    const old = all[turn % 6];
    const fresh = all[(turn + 3) % 6];
    if (old === undefined || fresh === undefined) throw new RangeError("there are six machines");
    await replace(changes, { old, fresh, victim });
  }
  await changes.check();
});

/** A node that is killed starts again immediately, but for the one that is to be replaced. */
async function replace(
  changes: Changes,
  {
    old,
    fresh,
    victim,
  }: { readonly old: Machine; readonly fresh: Machine; readonly victim: Victim },
): Promise<void> {
  const ids = [await old.memberId(), await changes.join(fresh)];
  const afterMs = prng.below(KILL_WITHIN_MS);
  const what = `node ${ids.join(" is replaced by ")}, with a kill of the ${victim} after ${afterMs} ms`;
  await changes.during(what, async () => {
    const command = changes.machines.admin("replace", ...ids.map(String));
    await delay(afterMs);
    const killed =
      victim === "leader"
        ? await changes.machines.waitForLeader()
        : { command, old, new: fresh }[victim];
    await changes.kill(killed);
    const restarted =
      killed !== old && killed !== command ? (killed as Machine).start() : undefined;
    const { code, stderr } = await command.ended;
    process.stdout.write(`the command ended with ${code}: ${stderr.trim().split("\n").at(-1)}\n`);
    // The command refuses to remove a healthy voter while another one is down.
    await restarted?.serving();
    await changes.admin("replace", ...ids);
  });
  if (old.isOn) await old.stop();
  old.loseDisk();
}

test("one node becomes three, then five, then three others", {
  timeout: 240_000, // four nodes start, and each command is a process
}, async ({ onTestFailed }) => {
  onTestFailed(() => changes?.run.save());
  const grown = await Changes.start(5, 1);
  changes = grown;
  const { machines } = grown;
  for (const two of [machines.all.slice(1, 3), machines.all.slice(3, 5)]) {
    await grown.during(
      `machines ${two.map(({ number }) => number).join(" and ")} come`,
      async () => {
        for (const id of await Promise.all(two.map((machine) => grown.join(machine)))) {
          await until("it has caught up, and votes", async () => {
            const { code, stderr } = await machines.admin("promote", `${id}`).ended;
            if (code !== 0) expect(stderr).toContain("has not caught up yet");
            return code === 0 || undefined;
          });
        }
      },
    );
  }
  expect(await grown.voters()).toHaveLength(5);
  for (const what of ["the leader leaves", "the next leader leaves"]) {
    await grown.during(what, async () => {
      const leader = await machines.waitForLeader();
      await grown.admin("remove", await leader.memberId());
      await leader.stop();
    });
  }
  expect(await grown.voters()).toHaveLength(3);
  await grown.check();
});

function shuffled<T>(items: readonly T[]): readonly T[] {
  return items
    .map((item) => ({ item, place: prng.below(1_000_000) }))
    .sort((a, b) => a.place - b.place)
    .map(({ item }) => item);
}
