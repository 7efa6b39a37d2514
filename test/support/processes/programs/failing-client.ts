/**
 * A client process with an injected failure. It reports each sequence request before sending it,
 * because a request in flight at a crash has an unknown outcome, like an abandoned one. When asked
 * to stop, it finishes its calls and exits.
 */
import { writeSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { serialize } from "node:v8";
import { OracleClient } from "../../../../src/client/index.ts";
import { messageOf, OracleError } from "../../../../src/lib/base/errors.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { armFailures } from "../../../../src/testing/failpoints/arm.ts";
import { ownKey } from "../client-history.ts";
import type { ClientNews, FailingClientOptions, Sequence } from "./failing-client-news.ts";

const DEADLINE_MS = 3_000;
/** The maximum pause between a caller's calls. */
const THINK_MS = 50;

/** Writes synchronously, because the process may die before an asynchronous write completes. */
function say(news: ClientNews): void {
  writeSync(1, `${serialize(news).toString("base64")}\n`);
}

async function getTs(client: OracleClient): Promise<void> {
  const invokedAt = process.hrtime.bigint();
  const first = await client.getTs({ deadlineMs: DEADLINE_MS }).catch(orExpected);
  if (typeof first === "bigint") {
    say({
      type: "timestamp",
      grant: { first, count: 1, invokedAt, respondedAt: process.hrtime.bigint() },
    });
  }
}

async function getSeqBatch(
  client: OracleClient,
  caller: number,
  blocks: Sequence["blocks"],
): Promise<void> {
  const request = { blocks, caller, invokedAt: process.hrtime.bigint() };
  say({ type: "asks", request });
  const answer = await client.getSeqBatch(blocks, { deadlineMs: DEADLINE_MS }).catch(orExpected);
  const now = process.hrtime.bigint();
  if (answer instanceof OracleError) {
    return say({
      type: "told",
      request: { ...request, endedAt: now },
      isRefused: answer.outcome !== "unknown",
    });
  }
  const starts = answer.map(({ start }) => start);
  say({
    type: "told",
    request: { ...request, epoch: answer[0]?.epoch, answer: { starts, respondedAt: now } },
    isRefused: false,
  });
}

/**
 * Returns the error, and reports it as wrong unless it is a timeout, a missing leader or an unknown
 * outcome.
 */
function orExpected(error: unknown): OracleError {
  if (!(error instanceof OracleError)) throw error;
  if (!["TSO_DEADLINE", "TSO_NO_LEADER", "TSO_OUTCOME_UNKNOWN"].includes(error.code)) {
    say({ type: "wrong", detail: messageOf(error) });
  }
  return error;
}

async function run({
  endpoints,
  keys,
  callers,
  firstCaller,
  failures,
  seed,
}: FailingClientOptions): Promise<void> {
  let isOver = false;
  process.once("SIGTERM", () => {
    isOver = true;
  });
  // These lines have the same format as those of `failing-node.js`.
  const tell = (failpoints: string, what: object): number =>
    writeSync(2, `${JSON.stringify({ failpoints, ...what })}\n`);
  const armed = armFailures(failures, {
    seed,
    onFailure: ({ site }) => tell("happened", { reached: armed.reached.get(site) }),
  });
  // The checkers must see every block, including one that the client would refuse.
  const client = OracleClient.connect(endpoints, { checkSequences: false });
  const call = async (caller: number): Promise<void> => {
    const random = createPrng(seed + caller);
    while (!isOver) {
      await delay(random.below(THINK_MS));
      if (random.chance(0.5)) {
        await getTs(client);
      } else {
        // Random counts help the checker to distinguish batches.
        const shared = { key: random.pick(keys), count: 1 + random.below(2_000) };
        await getSeqBatch(client, caller, [{ key: ownKey(caller), count: 1 }, shared]);
      }
    }
  };
  await Promise.all(Array.from({ length: callers }, (_, index) => call(firstCaller + index)));
  armed.disarm();
  await client.close();
  tell("counted", {
    counts: [...armed.reached].map(([site, reached]) => ({
      reached,
      happened: armed.happened.get(site) ?? 0,
    })),
  });
}

await run(JSON.parse(process.argv[2] ?? "{}"));
