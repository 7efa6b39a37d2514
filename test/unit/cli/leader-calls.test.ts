/** Which calls of the command are retried, and the exit codes of those that fail. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { LeaderCalls } from "../../../src/cli/remote/leader-calls.ts";
import { initSequences } from "../../../src/cli/remote/sequences.ts";
import type { Reply, Transport } from "../../../src/client/connection/transport.ts";
import { resolveClientOptions } from "../../../src/client/options.ts";
import { RetriedCalls } from "../../../src/client/routing/calls.ts";
import { createRetryContext } from "../../../src/client/routing/retry.ts";
import { Aborts } from "../../../src/lib/base/aborts.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { realTimers } from "../../../src/lib/platform/timers.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const status = (code: number, details = "", hint?: Uint8Array): Reply<never> => ({
  type: "status",
  code,
  details,
  hint,
});
const lost = (sent: boolean): Reply<never> => ({
  type: "lost",
  sent,
  reason: "transport",
  details: "reset",
});
const ANSWER: Reply<object> = { type: "answer", value: {} };
const NOT_LEADER = status(Status.FAILED_PRECONDITION, "not leader", new Uint8Array());
const OVERLOADED = status(Status.RESOURCE_EXHAUSTED, "overloaded: 16384 requests wait");
const FIXED = status(Status.FAILED_PRECONDITION, "its first value is fixed");
const INIT = { key: "k", first: 7n };

/** Two nodes that give these replies in order, and then the last one again. */
function nodesWith(replies: readonly Reply<object>[]): {
  readonly calls: LeaderCalls;
  readonly asked: readonly string[];
} {
  const flags = { endpoints: ["a:1", "b:1"], timeout: 5_000 };
  const asked: string[] = [];
  const transport: Transport = {
    isReady: () => true,
    connect: () => () => undefined,
    send: (endpoint, _method, _request, done) => {
      const reply = replies[asked.length] ?? replies.at(-1);
      asked.push(endpoint);
      queueMicrotask(() => Reflect.apply(done, undefined, [reply]));
      return () => undefined;
    },
    disconnect: () => undefined,
    close: () => undefined,
  };
  const options = resolveClientOptions(flags.endpoints, {});
  const world = { transport, timers: realTimers, random: () => 0.4 };
  const context = createRetryContext(options, world, new Aborts(), () => undefined);
  return { calls: new LeaderCalls(new RetriedCalls(context, 1), flags), asked };
}

async function settle(call: Promise<unknown>): Promise<unknown> {
  const ended = call.catch((error: unknown) => error);
  await vi.runAllTimersAsync();
  return ended;
}

test.each([
  ["was not sent", lost(false)],
  ["reached a follower", NOT_LEADER],
  ["met an overload", OVERLOADED],
])("initSeq is repeated if it %s", async (_, first) => {
  const { calls, asked } = nodesWith([first, ANSWER]);
  expect(await settle(calls.value("initSeq", INIT))).toEqual({});
  expect(asked).toHaveLength(2);
});

test.each([
  ["a lost answer", lost(true), 4],
  ["UNAVAILABLE", status(Status.UNAVAILABLE), 4],
  ["INTERNAL", status(Status.INTERNAL), 4],
  ["a refusal", FIXED, 3],
  ["INVALID_ARGUMENT", status(Status.INVALID_ARGUMENT), 2],
])("initSeq is not repeated after %s", async (_, first, exitCode) => {
  const { calls, asked } = nodesWith([first, ANSWER]);
  expect(await settle(calls.value("initSeq", INIT))).toMatchObject({ exitCode });
  expect(asked).toHaveLength(1);
});

test("ensureSeq is repeated after a lost answer, and returns the refusal that follows", async () => {
  const { calls } = nodesWith([lost(true), FIXED]);
  expect(await settle(calls.call("ensureSeq", INIT))).toEqual(FIXED);
});

test.each([
  ["ensureSeq", 4],
  ["peekSeq", 3],
] as const)("%s without a leader after a lost answer exits with %d", async (method, exitCode) => {
  const { calls } = nodesWith([lost(true), NOT_LEADER]);
  expect(await settle(calls.call(method, INIT))).toMatchObject({ exitCode });
});

test.each([
  ["a sequence", ANSWER],
  ["NOT_FOUND", status(Status.NOT_FOUND)],
])("the status is read from the node that has answered peekSeq with %s", async (_, peeked) => {
  const { calls, asked } = nodesWith([ANSWER, NOT_LEADER, peeked, ANSWER]);
  await settle(calls.value("status", {}));
  await settle(calls.call("peekSeq", { key: "k" }));
  await settle(calls.value("status", {}));
  expect(asked).toEqual(["a:1", "a:1", "b:1", "b:1"]);
});

test("a method that a follower of an earlier release lacks is called on the leader", async () => {
  const { calls, asked } = nodesWith([
    status(Status.UNIMPLEMENTED),
    NOT_LEADER,
    status(Status.NOT_FOUND),
    ANSWER,
  ]);
  expect(await settle(calls.call("copyState", { copy: 1n, part: 0 }))).toEqual(ANSWER);
  expect(asked).toEqual(["a:1", "a:1", "b:1", "b:1"]);
});

test("no sequence is set on a leader that is too old, although its follower is not", async () => {
  const answer = (value: object): Reply<object> => ({ type: "answer", value });
  const { calls, asked } = nodesWith([
    answer({ version: "1.0.0", sequences: 1, findings: { items: [] } }),
    NOT_LEADER,
    status(Status.NOT_FOUND),
    answer({ version: "0.4.0", sequences: 1 }),
    answer({ sequence: { key: "k", first: 7n, next: 7n } }),
  ]);
  const lines = [{ line: 1, key: "k", next: 7n, isInUse: true }];
  expect(await settle(initSequences(calls, "FILE", lines))).toMatchObject({
    exitCode: 3,
    message: expect.stringMatching(/0\.4\.0.*0\.5\.0.*upgrade/),
  });
  expect(asked).toEqual(["a:1", "a:1", "b:1", "b:1"]);
});

test("a server without tsoracle.node.v1 refuses a change with exit code 3", async () => {
  const { calls } = nodesWith([status(Status.UNIMPLEMENTED)]);
  expect(await settle(calls.value("initSeq", INIT))).toMatchObject({ exitCode: 3 });
});
