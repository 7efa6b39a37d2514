/**
 * Three real nodes. The leader is stopped until another has handed out timestamps; then it wakes up
 * with requests in its sockets, room in its window, and the belief that it leads. What it answers
 * is never below what anyone held who asked. `ROUNDS=100` for the long run.
 */
import { existsSync, readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { status } from "@grpc/grpc-js";
import { afterAll, expect, test } from "vitest";
import { packTimestamp } from "../../../../src/oracle/rules/timestamp.ts";
import {
  checkTimestampOrder,
  type TimestampGrant,
} from "../../../../src/testing/checkers/oracle.ts";
import { permitCluster } from "../../../support/first-start.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import type { OracleProcessOptions } from "../../../support/processes/programs/oracle-process.ts";
import { Processes, type Running } from "../../../support/processes/server-process.ts";
import { Stubs, timesOf } from "../../../support/processes/stubs.ts";

const NODE = fileURLToPath(
  new URL("../../../support/processes/programs/oracle-process.ts", import.meta.url),
);
const ROUNDS = Number(process.env["ROUNDS"] ?? 4);
/**
 * Requests in the sockets of the old leader at each wake: a thousand in all in a short run, and
 * each time in a long one.
 */
const WAITING = ROUNDS < 100 ? 250 : 1_000;
/** For so long after it, the old leader is asked for more. */
const AFTER_MS = 2_000;
/**
 * To each node. On each of those to the old leader a caller asks all the time: so some requests are
 * half done when it is stopped.
 */
const CONNECTIONS = 8;
/**
 * Elections are short. The window is long: a leader that has used it up has to ask the log, and is
 * in no temptation.
 */
const OPTIONS = {
  core: { heartbeatTicks: 5, electionTicks: 30, checkQuorumTicks: 30, graceTicks: 30 },
  windowAheadMs: 60_000,
};
/** For one step to be seen: only a hang takes as long. */
const PATIENCE_MS = 60_000;
/** Between two attempts to find who serves. */
const PAUSE_MS = 5;

interface OracleNode {
  readonly process: Running;
  readonly port: number;
  readonly connections: readonly Stubs[];
}

interface Granted extends TimestampGrant {
  /** The highest timestamp that anyone had when this one was asked for. */
  readonly held: bigint;
}

interface Call {
  /** "unanswered": no status of the node's came, but one that was made on this side. */
  readonly answer: "timestamp" | "not leader" | "unanswered" | `wrong: ${string}`;
  readonly invokedAt: bigint;
  readonly respondedAt: bigint;
}

const processes = new Processes();
const nodes: OracleNode[] = [];
const history: Granted[] = [];
let newest = 0n;

afterAll(async () => {
  for (const { connections } of nodes) for (const stubs of connections) stubs.close();
  await processes.end();
});

test(`${ROUNDS} paused leaders each resume with ${WAITING} waiting requests, and grant nothing stale`, {
  timeout: 60_000 + ROUNDS * 30_000,
}, async () => {
  await startNodes();
  const rounds: Round[] = [];
  for (let round = 0; round < ROUNDS; round++) rounds.push(await pauseTheLeader());
  process.stdout.write(`${figures(rounds)}\n`);

  expect(
    nodes.filter(({ process: node }) => node.isOver).map(({ process: node }) => node.stderr),
  ).toEqual([]);
  const answers = rounds
    .flatMap(({ waiting, later }) => [...waiting, ...later])
    .map(({ answer }) => answer);
  expect(answers.filter((answer) => answer.startsWith("wrong"))).toEqual([]);
  expect(history.filter(({ first, held }) => first <= held)).toEqual([]);
  expect(checkTimestampOrder(history)).toEqual([]);
  const waited = rounds.flatMap(({ waiting, wokenAt }) =>
    waiting.filter(
      ({ answer, invokedAt, respondedAt }) =>
        invokedAt < wokenAt && respondedAt > wokenAt && answer !== "unanswered",
    ),
  );
  expect(
    waited.length,
    "the run does not count: too few requests waited for the wake and were answered",
  ).toBeGreaterThan(0.9 * ROUNDS * WAITING);
});

interface Round {
  /** From the pause to the first timestamp of another node. */
  readonly leaderlessMs: number;
  readonly wokenAt: bigint;
  /** Sent to the old leader while it stood still, and others granted. */
  readonly waiting: readonly Call[];
  /** Those of its callers that were in flight when it was stopped, or asked after the wake. */
  readonly later: readonly Call[];
}

async function pauseTheLeader(): Promise<Round> {
  const old = await whoGrants(nodes);
  const others = nodes.filter((node) => node !== old);
  // A request leaves this process only on a connection that both sides have opened, and a stopped
  // process opens none.
  await Promise.all(old.connections.map((_, nth) => getTs(old, nth)));
  const isOver = new AbortController();
  const callers = old.connections.map((_, nth) => callAgainAndAgain(old, nth, isOver.signal));
  await getTs(old);
  old.process.signal("SIGSTOP");
  const stoppedAt = performance.now();
  await whoGrants(others);
  const leaderlessMs = performance.now() - stoppedAt;

  const sent: Promise<Call>[] = [];
  while (sent.length < WAITING) {
    sent.push(getTs(old, sent.length));
    // what is held goes up; and what was sent before has long left this process
    if (sent.length % 50 === 0) await whoGrants(others);
  }
  await until(
    "the requests lie in its sockets",
    () => unreadBytes(old.port) >= WAITING * REQUEST_BYTES_MIN,
  );
  const wokenAt = process.hrtime.bigint();
  old.process.signal("SIGCONT");

  const elsewhere = (async () => {
    while (!isOver.signal.aborted) await whoGrants([...others, old]);
  })();
  await delay(AFTER_MS);
  isOver.abort();
  await elsewhere;
  const later = (await Promise.all(callers))
    .flat()
    .filter(({ respondedAt }) => respondedAt > wokenAt);
  return { leaderlessMs, wokenAt, waiting: await Promise.all(sent), later };
}

async function callAgainAndAgain(
  node: OracleNode,
  nth: number,
  signal: AbortSignal,
): Promise<readonly Call[]> {
  const calls: Call[] = [];
  while (!signal.aborted) calls.push(await getTs(node, nth));
  return calls;
}

/** Asks them in turn until one grants a timestamp. */
async function whoGrants(among: readonly OracleNode[]): Promise<OracleNode> {
  const endsAt = performance.now() + PATIENCE_MS;
  for (;;) {
    for (const node of among) if ((await getTs(node)).answer === "timestamp") return node;
    if (performance.now() > endsAt) {
      throw new Error(
        `no node serves: ${nodes.map(({ process: { stderr } }) => stderr).join("\n")}`,
      );
    }
    await delay(PAUSE_MS);
  }
}

async function getTs({ connections }: OracleNode, nth = 0): Promise<Call> {
  const stubs = connections[nth % CONNECTIONS];
  if (stubs === undefined) throw new RangeError("a node has its connections");
  const held = newest;
  const answer = await stubs.ask(stubs.tso, stubs.tso.getTs, { count: 1 });
  if (answer.ok) {
    const first = packTimestamp({
      physicalMs: Number(answer.value.physicalMs),
      logical: answer.value.logicalStart,
    });
    if (first > newest) newest = first;
    history.push({ first, count: answer.value.count, held, ...timesOf(answer) });
    return { answer: "timestamp", ...timesOf(answer) };
  }
  const { code, details, message, metadata } = answer.error;
  const isNotLeader = code === status.FAILED_PRECONDITION && details === "not leader";
  if (!isNotLeader && Object.keys(metadata.getMap()).length === 0) {
    return { answer: "unanswered", ...timesOf(answer) };
  }
  return { answer: isNotLeader ? "not leader" : `wrong: ${message}`, ...timesOf(answer) };
}

async function startNodes(): Promise<void> {
  const peers = (await reservePorts(3)).map((port, index) => ({
    id: index + 1,
    address: `127.0.0.1:${port}`,
  }));
  const started = peers.map(async ({ id }): Promise<OracleNode> => {
    const options: OracleProcessOptions = {
      node: id,
      peers,
      directory: processes.directory(),
      ...OPTIONS,
    };
    if (id === 1) permitCluster(options.directory);
    const node = processes.start([JSON.stringify(options)], { script: NODE });
    const address = await node.serving();
    const connections = Array.from({ length: CONNECTIONS }, () => new Stubs(address));
    return { process: node, port: Number(address.split(":")[1]), connections };
  });
  nodes.push(...(await Promise.all(started)));
}

async function until(what: string, holds: () => boolean): Promise<void> {
  const endsAt = performance.now() + PATIENCE_MS;
  while (!holds()) {
    if (performance.now() > endsAt) throw new Error(`timed out waiting until ${what}`);
    await delay(1);
  }
}

/**
 * Two frames' heads, a message's, and a message that is a count. What it is about takes at least as
 * much again.
 */
const REQUEST_BYTES_MIN = 9 + 9 + 5 + 2;
const SOCKETS = "/proc/net/tcp";

/**
 * What a process has not yet read of its connections at this port. Linux tells; elsewhere it must
 * be enough that the requests have left this process.
 */
function unreadBytes(port: number): number {
  if (!existsSync(SOCKETS)) return Number.POSITIVE_INFINITY;
  const suffix = `:${port.toString(16).toUpperCase().padStart(4, "0")}`;
  const sockets = readFileSync(SOCKETS, "utf8")
    .split("\n")
    .map((line) => line.trim().split(/\s+/));
  return sockets
    .filter(([, local]) => local?.endsWith(suffix))
    .reduce((sum, [, , , , queues]) => sum + Number.parseInt(queues?.split(":")[1] ?? "", 16), 0);
}

function figures(rounds: readonly Round[]): string {
  const times = rounds.map(({ leaderlessMs }) => Math.round(leaderlessMs)).sort((a, b) => a - b);
  const at = (part: number): number | undefined => times[Math.floor((times.length - 1) * part)];
  const groups = {
    "sent while it stood still": rounds.flatMap(({ waiting }) => waiting),
    "in flight when it was stopped": rounds.flatMap(({ later, wokenAt }) =>
      later.filter(({ invokedAt }) => invokedAt < wokenAt),
    ),
    "sent after the wake": rounds.flatMap(({ later, wokenAt }) =>
      later.filter(({ invokedAt }) => invokedAt > wokenAt),
    ),
  };
  return [
    `${rounds.length} pauses; the next leader's first timestamp came after ${at(0)} to ${at(1)} ms, p50 ${at(0.5)}`,
    `timestamps ${history.length}, of all nodes; what the old leaders answered to requests:`,
    ...Object.entries(groups).map(([name, calls]) => `  ${name}: ${calls.length}, ${tally(calls)}`),
  ].join("\n");
}

function tally(calls: readonly Call[]): string {
  const counts = new Map<string, number>();
  for (const { answer } of calls) counts.set(answer, (counts.get(answer) ?? 0) + 1);
  return [...counts].map(([answer, count]) => `${answer} ${count}`).join(", ");
}
