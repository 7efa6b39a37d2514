import { JetStreamApiError } from "@nats-io/jetstream";
import { errors } from "@nats-io/transport-node";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import {
  isUnansweredByStream,
  NoLeaderError,
  repeatUntilAnswered,
} from "../../../../src/backends/logs/jetstream/unanswered.ts";

const TIMEOUT = new errors.TimeoutError();
/** The client's error for a message without a subscriber. */
const NO_RESPONDERS = new Error("jetstream is not enabled", {
  cause: new errors.RequestError("no responders", { cause: new errors.NoRespondersError("a") }),
});
const createApiError = (code: number, description: string) =>
  new JetStreamApiError({ code: 503, err_code: code, description });

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

/** Runs a query whose attempts take `attemptMs`, and fail with `error` until `answersAt`. */
async function runQuery(
  error: Error,
  attemptMs: number,
  answersAt: number,
  isTransient?: (error: unknown) => boolean,
) {
  const startedAt = performance.now();
  const elapsed = () => performance.now() - startedAt;
  let attempts = 0;
  const query = async () => {
    attempts += 1;
    const isAnswered = elapsed() >= answersAt;
    await new Promise((resolve) => setTimeout(resolve, attemptMs));
    if (!isAnswered) throw error;
    return "answer";
  };
  const ending = repeatUntilAnswered(query, isTransient)
    .catch((thrown) => thrown)
    .then((result) => ({ result, attempts, ms: elapsed() }));
  await vi.runAllTimersAsync();
  return ending;
}

test.for([
  { error: TIMEOUT, attemptMs: 5_000 },
  { error: createApiError(10_008, "JetStream system temporarily unavailable"), attemptMs: 1 },
  { error: new NoLeaderError(), attemptMs: 1 },
])("a query outlasts three elections that cause $error.name", async ({ error, attemptMs }) => {
  const { result, attempts } = await runQuery(error, attemptMs, 27_000);
  expect(result).toBe("answer");
  expect(attempts).toBeLessThanOrEqual(110);
});

test.for([TIMEOUT, NO_RESPONDERS])(
  "a snapshot outlasts an election that causes $message",
  async (error) => {
    expect((await runQuery(error, 1, 27_000, isUnansweredByStream)).result).toBe("answer");
  },
);

test("an attempt that takes longer than the limit is also repeated", async () => {
  expect(await runQuery(TIMEOUT, 60_000, 1)).toMatchObject({ result: "answer", attempts: 2 });
});

test("a query that is never answered fails with the client's error after 30 seconds", async () => {
  const { result, ms } = await runQuery(TIMEOUT, 1, 3_600_000);
  expect(result).toBe(TIMEOUT);
  expect(ms).toBeGreaterThanOrEqual(30_000);
  expect(ms).toBeLessThan(31_000);
});

test.for([
  createApiError(10_039, "JetStream not enabled for account"),
  NO_RESPONDERS,
  new errors.ClosedConnectionError(),
  new errors.AuthorizationError("Authorization Violation"),
])("a query that fails with $message is not repeated", async (error) => {
  expect(await runQuery(error, 1, 1)).toEqual({ result: error, attempts: 1, ms: 1 });
});
