/** curl takes numbers through a follower, while leaders die and connections are cut. */
import { execFile } from "node:child_process";
import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import {
  NODES,
  type NodeNumber,
  OracleCluster,
} from "../../../support/processes/oracle-cluster.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { logLines } from "../../../support/processes/server-process.ts";
import { CURL_ENV, isMissing } from "../../../support/tools.ts";
import { until } from "../../../support/until.ts";
import { cutAtRandom, FaultProxy } from "../../../support/wire/fault-proxy.ts";

const CALLERS = 3;
const KILLS = 2;
/** These requests share a connection, on which curl resends a request without being asked to. */
const REQUESTS_PER_CURL = 5;
/** A leader dies when it has stored some numbers, and has not yet sent them to anyone. */
const DYING = { TSORACLE_FAILPOINTS: "server/after-sequence=kill@15" };
/** `--enable-failpoints` requires a schedule. This one is never reached. */
const SURVIVING = { TSORACLE_FAILPOINTS: "server/after-sequence=kill@1000000" };

interface Grant {
  readonly claim: string;
  readonly start: string;
  readonly known: boolean;
}

/** Five nodes start and three leaders are elected in turn, which is slow on a busy machine. */
const OPTIONS = { skip: isMissing("curl"), timeout: 300_000 };

test("each Idempotency-Key gets one number, without a gap", OPTIONS, async () => {
  const ports = await reservePorts(NODES.length);
  const httpAddress = (node: NodeNumber): string => `127.0.0.1:${ports[node - 1]}`;
  // Forwarded requests pass through these proxies, because the nodes advertise their addresses.
  let endpoints: readonly string[] = [];
  const inner = await Promise.all(NODES.map((node) => cut(node, () => endpoints[node - 1] ?? "")));
  const advertised = inner.map(({ address }, index) => `${index + 1}=${address}`).join(",");
  const cluster = await OracleCluster.start({
    args: ["--enable-failpoints", "--tso-peers", advertised],
    startArgs: (node) => ["--http-listen", httpAddress(node)],
    env: () => DYING,
  });
  onTestFinished(() => cluster.end());
  endpoints = cluster.endpoints;
  await cluster.allAnswer();
  await until("a node leads", () => cluster.leader());

  const hasNotLed = (node: NodeNumber): boolean =>
    !logLines(cluster.process(node).stderr).some(({ event }) => event === "serving");
  let follower: NodeNumber = 1;
  const outer = await cut(0, () => {
    follower = [follower, ...NODES].find(hasNotLed) ?? follower;
    return httpAddress(follower);
  });

  let kills = 0;
  const restartDead = async (): Promise<void> => {
    for (const node of NODES.filter((each) => cluster.process(each).isOver)) {
      expect(await cluster.process(node).ended).toMatchObject({ signal: "SIGKILL" });
      kills += 1;
      cluster.restart(node, kills < KILLS ? DYING : SURVIVING);
    }
  };
  const grants: Grant[] = [];
  const claims: string[] = [];
  /** Only the first response counts: `known` then shows that an earlier one was lost. */
  const lost = (): number => grants.filter(({ known }) => known).length;
  const innerCuts = (): number => inner.reduce((sum, { cuts }) => sum + cuts, 0);
  const isEnough = (): boolean => kills >= KILLS && Math.min(lost(), outer.cuts, innerCuts()) >= 3;
  const takeNumbers = async (): Promise<void> => {
    while (!isEnough()) {
      const fresh = Array.from(
        { length: REQUESTS_PER_CURL },
        (_, i) => `order-${claims.length + i}`,
      );
      claims.push(...fresh);
      grants.push(...(await takeAll(outer.address, fresh)));
    }
  };
  const run = async (): Promise<readonly Grant[]> => {
    await Promise.all(Array.from({ length: CALLERS }, takeNumbers));

    // The last claim is new. Its number shows that none was lost at the end of the sequence.
    return takeAll(outer.address, [...claims, "last"]);
  };
  const running = run();
  let repeated: readonly Grant[] | undefined;
  while (repeated === undefined) {
    repeated = await Promise.race([running, delay(20, undefined)]);
    await restartDead();
  }

  const numbersOf = (all: readonly Grant[]): Record<string, string> =>
    Object.fromEntries(all.map(({ claim, start }) => [claim, start]));
  const numbers = grants.map(({ start }) => Number(start)).sort((one, other) => one - other);
  expect(numbers).toEqual(claims.map((_, index) => index));
  expect(numbersOf(repeated)).toEqual({ ...numbersOf(grants), last: String(claims.length) });
});

async function cut(seed: number, target: () => string) {
  const counted = { cuts: 0 };
  const faults = cutAtRandom(createPrng(seed), 0.06, () => counted.cuts++);
  const proxy = await FaultProxy.start(target, faults);
  onTestFinished(() => proxy.close());
  return Object.assign(counted, { address: proxy.address });
}

/** Follows the manual: repeats a request after a connection error or status 503. */
async function takeAll(address: string, claims: readonly string[]): Promise<readonly Grant[]> {
  const grants: Grant[] = [];
  const missing = (): readonly string[] =>
    claims.filter((claim) => !grants.some((grant) => grant.claim === claim));
  const attempt = async (): Promise<readonly Grant[] | undefined> => {
    grants.push(...(await curl(address, missing())));
    return missing().length === 0 ? grants : undefined;
  };
  return until(`${claims.join(", ")} have numbers`, attempt, 50);
}

/** Runs curl once, and returns the grants that it received completely. */
async function curl(address: string, claims: readonly string[]): Promise<readonly Grant[]> {
  const args = claims.flatMap((claim) => [
    ...["--next", "--silent", "--request", "POST", "--header", `Idempotency-Key: ${claim}`],
    ...["--write-out", "\\t%{exitcode}\\t%{http_code}\\r"],
    `http://${address}/v1/sequences/invoices/next`,
  ]);
  const output = await new Promise<string>((resolve) => {
    execFile("curl", args.slice(1), { env: CURL_ENV }, (_, stdout) => resolve(stdout));
  });
  const results = output.split("\r").slice(0, -1);
  expect(results).toHaveLength(claims.length);
  return claims.flatMap((claim, index) => {
    const [body = "", exitCode, status] = results[index]?.split("\t") ?? [];
    if (exitCode !== "0" || status === "503") return [];
    expect(status, body).toBe("200");
    const { start, known } = JSON.parse(body);
    return [{ claim, start, known }];
  });
}
