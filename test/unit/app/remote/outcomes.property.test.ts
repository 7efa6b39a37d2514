/** A client of `connect` receives every kind of reply. Its outcomes are compared with the wire. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { toFailedOutcome, toReturnedOutcome } from "../../../../src/app/remote/outcomes.ts";
import { connectInWorld } from "../../../../src/client/app/connect.ts";
import type { Reply, Transport } from "../../../../src/client/connection/transport.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import * as values from "../../../../src/machine/encoding/values.ts";
import { extendTimers, IdleTimers } from "../../../../src/testing/failover/idle-timers.ts";
import { kind } from "../../../support/app-run.ts";
import type { SessionRequest } from "../../../support/client/app-wires.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";
import type { Till } from "../../../support/till.ts";

const reached = new Reached();
const afterRuns = reached.require(60, [
  "a result",
  "an unknown outcome",
  "a call without effect",
  "a refusal of a second copy",
  "a second session",
]);

/** These replies prove that their request had no effect. They say nothing about earlier copies. */
const HARMLESS = [
  "not sent",
  "PERMISSION_DENIED",
  "UNAUTHENTICATED",
  "INVALID_ARGUMENT",
  "UNIMPLEMENTED",
] as const;
/** After these replies, the request may have taken effect. A proxy can send any of the statuses. */
const DOUBTFUL = [
  "lost",
  "queued",
  "session ended",
  "unreadable",
  "UNAVAILABLE",
  "DEADLINE_EXCEEDED",
  "RESOURCE_EXHAUSTED",
  "FAILED_PRECONDITION",
  "INTERNAL",
  "CANCELLED",
  "UNKNOWN",
] as const;

const fate = fc.record({
  reply: fc.oneof(
    fc.constantFrom("all results", "first result", "first refused by a schema"),
    fc.constantFrom(...HARMLESS),
    fc.constantFrom(...DOUBTFUL),
  ),
  /** The longest delay exceeds the timeout of an attempt. */
  delayMs: fc.constantFrom(1, 1, 1, 30, 400),
});
type Fate = typeof fate extends fc.Arbitrary<infer T> ? T : never;

const step = fc.oneof(
  kind(8, "call", { deadlineMs: fc.constantFrom(20, 500, 3_600_000, 3_600_000) }),
  kind(6, "pass", { ms: fc.constantFrom(0, 2, 40, 350) }),
  kind(2, "abort", { age: fc.nat(3) }),
  // A client replaces a session that it has not used for five minutes.
  kind(1, "suspend", { ms: fc.constantFrom(290_000, 310_000, 700_000) }),
);

interface Tracked {
  readonly abort: AbortController;
  /** The session and serial of each copy that, as far as the client can know, may take effect. */
  readonly copies: string[];
  hasEnded: boolean;
}

/** Answers each call with its input, which is its position in `calls`. */
class Wire implements Transport {
  readonly timers = new IdleTimers();
  readonly calls: Tracked[] = [];
  readonly violations: string[] = [];
  readonly #fates: Fate[];
  /** The call that has each serial of each session. */
  readonly #owners = new Map<string, Tracked>();
  #sessions = 0;

  constructor(fates: readonly Fate[]) {
    this.#fates = [...fates];
  }

  readonly isReady = () => true;
  readonly connect = () => expect.unreachable();
  readonly disconnect = () => undefined;
  readonly close = () => undefined;

  readonly send: Transport["send"] = (_, method, request, done) => {
    const reply = done as (reply: Reply<unknown>) => void;
    if (method === "callInSession") return this.#onCalls(request as SessionRequest, reply);
    if (method !== "openCallSession") {
      return this.timers.after(1, () => reply(toStatus("UNIMPLEMENTED")));
    }
    this.#sessions += 1;
    if (this.#sessions > 1) reached.note("a second session");
    const outcome = toReturnedOutcome(values.encodeValue("a session", `#${this.#sessions}`));
    return this.timers.after(1, () => reply({ type: "answer", value: { outcome } }));
  };

  #onCalls(request: SessionRequest, done: (reply: Reply<unknown>) => void): () => void {
    const calls = request.calls.map(({ serial, input }) =>
      this.#addCopy(Number(values.decodeValue(input)), `${request.session}/${serial}`),
    );
    const waiting = this.calls.filter(({ hasEnded }) => !hasEnded);
    if (calls.some((call, at) => call !== waiting[at])) {
      this.violations.push("a request does not consist of the oldest waiting calls");
    }
    const { reply, delayMs }: Fate = this.#fates.shift() ?? { reply: "all results", delayMs: 1 };
    return this.timers.after(delayMs, () => {
      let refused = HARMLESS.some((each) => each === reply) ? calls : [];
      if (reply === "first refused by a schema") refused = calls.slice(0, 1);
      for (const { copies } of refused) {
        copies.pop();
        if (copies.length > 0) reached.note("a refusal of a second copy");
      }
      done(createReply(reply, request));
    });
  }

  #addCopy(id: number, name: string): Tracked {
    const call = this.calls[id] ?? expect.unreachable();
    if (call.copies.some((each) => each !== name)) {
      this.violations.push(`call ${id} can run twice, as ${call.copies[0]} and as ${name}`);
    }
    if ((this.#owners.get(name) ?? call) !== call) this.violations.push(`two calls share ${name}`);
    this.#owners.set(name, call);
    call.copies.push(name);
    return call;
  }
}

function createReply(reply: Fate["reply"], { calls }: SessionRequest): Reply<unknown> {
  const results = calls.map(({ serial, input }) => ({
    serial,
    outcome: toReturnedOutcome(input),
    isLocal: false,
  }));
  const refusal = toFailedOutcome(new OracleError("TSO_INVALID_ARGUMENT", "not accepted"));
  const answer = (fields: object): Reply<unknown> => ({
    type: "answer",
    value: { results: [], isConfirmed: calls.length === 0, ...fields },
  });
  const answerFirst = (fields: object) =>
    answer({ results: results.slice(0, 1).map((each) => ({ ...each, ...fields })) });
  switch (reply) {
    case "all results":
      // A node lists its own refusals first, so results need not be in call order.
      return answer({ results: results.toReversed() });
    case "first result":
      return answerFirst({});
    case "first refused by a schema":
      return answerFirst({ outcome: refusal, isLocal: true });
    case "unreadable":
      return answerFirst({ outcome: { ...refusal, errorCode: "a code of a later release" } });
    case "queued":
      return answer({ isQueued: true });
    case "session ended":
      return answer({ isSessionEnded: true });
    case "lost":
    case "not sent":
      return { type: "lost", sent: reply === "lost", reason: "transport", details: reply };
    default:
      return toStatus(reply);
  }
}

function toStatus(name: keyof typeof Status): Reply<unknown> {
  return { type: "status", code: Status[name], details: name, hint: undefined };
}

async function checkCall(
  { calls, violations }: Wire,
  begin: (id: bigint, signal: AbortSignal) => Promise<bigint>,
): Promise<void> {
  const call: Tracked = { abort: new AbortController(), copies: [], hasEnded: false };
  const id = BigInt(calls.push(call) - 1);
  try {
    const result = await begin(id, call.abort.signal);
    if (result !== id) violations.push(`call ${id} received the result of call ${result}`);
    reached.note("a result");
  } catch (error) {
    if (Object(error).code === "TSO_OUTCOME_UNKNOWN") reached.note("an unknown outcome");
    else if (call.copies.length === 0) reached.note("a call without effect");
    else violations.push(`call ${id} may take effect, but failed with ${error}`);
  }
  call.hasEnded = true;
}

property(
  "a call that may take effect keeps its session and serial, and is never reported as not applied",
  fc.property(
    fc.noBias(
      fc.record({
        steps: fc.array(step, { maxLength: 30, size: "max" }),
        fates: fc.array(fate, { maxLength: 30, size: "max" }),
        endpoints: fc.constantFrom("a:1", "a:1,b:1,c:1"),
      }),
    ),
    async ({ steps, fates, endpoints }) => {
      const wire = new Wire(fates);
      const { timers } = wire;
      const world = { transport: wire, timers: extendTimers(timers), random: () => 0.1 };
      const app = connectInWorld<{ till: Till }>(
        { endpoints, attemptTimeoutMs: 300 },
        world,
        values,
      );
      const checks: Promise<void>[] = [];
      for (const each of steps) {
        if (each.type === "call") {
          const { deadlineMs } = each;
          checks.push(
            checkCall(wire, (id, signal) => app.machines.till.sell(id, { deadlineMs, signal })),
          );
        } else if (each.type === "abort") {
          wire.calls.at(-1 - each.age)?.abort.abort();
        } else if (each.type === "suspend") {
          timers.skip(each.ms);
        } else {
          await new Promise<void>((resolve) => timers.after(each.ms, resolve));
        }
      }
      await Promise.all([app.close(), ...checks]);
      timers.freeze();
      expect(wire.violations).toEqual([]);
    },
  ),
  { runs: 200, quickRuns: 200, afterRuns },
);
