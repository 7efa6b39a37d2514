/**
 * Three real nodes, a proxy between them, and clients in processes of their own. Nodes are killed,
 * paused and asked to end, while connections between them are cut, slowed down and cut one way.
 * Whatever the clients were told is what one correct oracle could have said, and it came in time.
 * The full size:
 *
 *     npm run build && ROUNDS=60 npx vitest run test/process/paxos/cluster/chaos.test.ts
 */
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, expect, test } from "vitest";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { CALLERS_IN_ALL, ClusterRun } from "../../../support/processes/cluster-run.ts";
import { NODES, type NodeNumber } from "../../../support/processes/oracle-cluster.ts";
import type { Link, PeerLinks } from "../../../support/processes/peer-links.ts";
import { until } from "../../../support/until.ts";

const ROUNDS = Number(process.env["ROUNDS"] ?? 3);
const SEED = Number(process.env["SEED"] ?? Date.now() % 1_000_000);

const SIGNALS = ["SIGKILL", "SIGSTOP", "SIGTERM"] as const;
const VICTIMS = ["leader", "follower"] as const;
const LINKS = ["whole", "cut off", "cut one way", "slow", "broken"] as const;

interface Round {
  readonly signal: (typeof SIGNALS)[number];
  readonly victim: (typeof VICTIMS)[number];
  /** Those of one node, not always the victim. */
  readonly links: (typeof LINKS)[number];
}

const prng = createPrng(SEED);
let run: ClusterRun | undefined;
afterAll(() => run?.end());

test(`responses are consistent and timely through ${ROUNDS} rounds of faults with ${CALLERS_IN_ALL} callers`, {
  timeout: 120_000 + ROUNDS * 60_000,
}, async ({ onTestFailed }) => {
  onTestFailed(() => run?.save());
  run = await ClusterRun.start(SEED);
  for (let number = 0; number < ROUNDS; number++) {
    const round = roundOf(SEED + number);
    const began = performance.now();
    await suffer(run, round);
    await run.settle();
    const { signal, victim, links } = round;
    process.stdout.write(
      `round ${number + 1}: ${signal} to a ${victim}, links ${links}: ${Math.round(performance.now() - began)} ms\n`,
    );
  }
  const violations = await run.findViolations();
  process.stdout.write(`${run.figures()}\n`);
  expect({ violations: violations.length, first: violations.slice(0, 3) }).toEqual({
    violations: 0,
    first: [],
  });
});

/**
 * Each signal to each kind of node in turn, and with it, in time, everything that may happen to the
 * links.
 */
function roundOf(number: number): Round {
  const kinds = SIGNALS.length * VICTIMS.length;
  const signal = SIGNALS[number % SIGNALS.length] ?? "SIGKILL";
  const victim = VICTIMS[Math.floor(number / SIGNALS.length) % VICTIMS.length] ?? "leader";
  return {
    signal,
    victim,
    links: LINKS[(number + Math.floor(number / kinds)) % LINKS.length] ?? "whole",
  };
}

async function suffer(run: ClusterRun, { signal, victim, links }: Round): Promise<void> {
  const { cluster } = run;
  const leader = await until("a node serves", () => cluster.leader());
  const node = victim === "leader" ? leader : prng.pick(othersThan(leader));
  let held: readonly Link[] = [];
  await run.strike(() => {
    held = disturb(cluster.links, links);
    cluster.signal(node, signal);
  });
  // the other two are enough
  const canProgress = held.every(({ from, to }) => from === node || to === node);
  if (canProgress) await run.progress();
  else await delay(500 + prng.below(3_000)); // so long it lasts: nothing can come of it
  cluster.links.heal();
  if (signal === "SIGSTOP") {
    cluster.signal(node, "SIGCONT");
  } else {
    const { code, stderr } = await cluster.ended(node);
    if (signal === "SIGTERM") expect(code, stderr).toBe(0);
    cluster.restart(node);
  }
  await run.progress();
}

/** Does something to the connections of one node. Returns those that nothing gets through. */
function disturb(links: PeerLinks, what: Round["links"]): readonly Link[] {
  const node = prng.pick(NODES);
  const said = othersThan(node).map((to): Link => ({ from: node, to }));
  const heard = othersThan(node).map((from): Link => ({ from, to: node }));
  const held = {
    whole: [],
    "cut off": [...said, ...heard],
    "cut one way": prng.pick([said, said.slice(1), heard]),
    slow: [],
    broken: [],
  }[what];
  for (const link of held) links.hold(link);
  if (what === "slow") {
    for (const link of [...said, ...heard]) links.delay(link, 20 + prng.below(180));
  }
  if (what === "broken") for (const link of [...said, ...heard]) links.cut(link);
  return held;
}

function othersThan(node: NodeNumber): readonly [NodeNumber, NodeNumber] {
  if (node === 1) return [2, 3];
  return node === 2 ? [1, 3] : [1, 2];
}
