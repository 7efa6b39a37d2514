/**
 * Compares the rules, the claim store and the codecs with a naive model. The cases cover log
 * entries of formats 3 to 6, snapshots that are read while commands continue, and the file driver.
 * The limits are low enough to refuse requests, which are retried before and after a raise.
 */
import * as fc from "fast-check";
import { expect } from "vitest";
import { hashString } from "../../../src/lib/base/collections/hash.ts";
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import type { ConsensusDriver, OracleView } from "../../../src/oracle/driver.ts";
import { fileDriver } from "../../../src/oracle/drivers/file.ts";
import type { GroupOutcome } from "../../../src/oracle/rules/blocks.ts";
import type { ClaimAnswer, ClaimRequest } from "../../../src/oracle/rules/claims/commands.ts";
import { commandCodec, outcomeCodec } from "../../../src/oracle/rules/codec.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS, type OracleLimits } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { encodeBatch } from "../../support/oracle/batch-formats.ts";
import { at, chunksOf, restored } from "../../support/oracle/oracle-life.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";
import { ClaimModel, SESSION_ANSWERS } from "./claim-model.ts";

const HOUR_MS = 3_600_000;
/** Sequences that begin shortly before 2^53 and 2^64. */
const FIRST = { wide: 2n ** 53n - 300n, ending: 2n ** 64n - 300n };

function namesWithEqualHashes(): string[] {
  const seen = new Map<number, string>();
  for (let number = 0; ; number++) {
    const name = `${number}-order`;
    const other = seen.get(hashString(name));
    if (other !== undefined) return [other, name];
    seen.set(hashString(name), name);
  }
}

const NAMES = [
  ...namesWithEqualHashes(),
  "",
  "a",
  "ab",
  "\0",
  "\ufeffa",
  "é",
  "e\u0301",
  "Ã©",
  "😀",
  "x".repeat(255),
];
const LONG_NAMES = ["x".repeat(256), "x".repeat(257), "é".repeat(128), "é".repeat(129)];
const block = fc.record({
  key: fc.constantFrom("a", "a", "ü", "wide", "ending", "b", "longer than six"),
  count: fc.constantFrom(1, 1, 1, 2, 200, 0),
});
const blocks = fc.oneof(fc.tuple(block), fc.array(block, { minLength: 1, maxLength: 3 }));
const limits = fc
  .record({
    maxKeys: fc.constantFrom(3, 3, 4, 10_000),
    maxKeyBytes: fc.constantFrom(6, 128),
    maxCount: fc.constantFrom(1, 2, 65_536),
    maxBatchKeys: fc.constantFrom(1, 2, 128),
  })
  .map((low): OracleLimits => ({ ...DEFAULT_LIMITS, ...low }));
const ageMs = fc.constantFrom(undefined, 0, 0, 1_000, HOUR_MS, -HOUR_MS / 4, -5 * HOUR_MS);
const serial = fc.integer({ min: 1, max: 8 });
const id = fc.constantFrom<number[]>(1, 1, 1, 2, 3, 4);
const settings = fc.record({
  maxClaims: fc.constantFrom(1e6, 1e6, 2, 5),
  retentionMs: fc.constantFrom(0, HOUR_MS, 3 * HOUR_MS),
  maxSessions: fc.constantFrom(1, 3),
});
const request = fc.oneof(
  fc.record({ blocks, name: fc.constantFrom(...NAMES, ...LONG_NAMES), ageMs }),
  fc.record({ blocks, id, serial, done: serial }),
);
/** The claim names of a batch. A long batch exceeds a page of the store and a snapshot chunk. */
const batchNames = fc.oneof(
  { weight: 4, arbitrary: fc.array(fc.constantFrom(...NAMES), { minLength: 1 }) },
  fc
    .tuple(fc.constantFrom("order-", "ö-"), fc.nat(3_000), fc.constantFrom(50, 50, 2_200))
    .map(([prefix, from, length]) =>
      Array.from({ length }, (_, index) => `${prefix}${from + index}`),
    ),
);
const plain = fc.record({ plain: fc.array(blocks, { minLength: 1, maxLength: 4 }) });
/** Earlier requests, counted backwards. */
const retries = fc.record({ retries: fc.array(fc.nat(40), { minLength: 8, maxLength: 16 }) });
const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ requests: fc.array(request, { minLength: 1 }) }) },
  { weight: 4, arbitrary: fc.record({ block, names: batchNames, ageMs }) },
  { weight: 2, arbitrary: fc.record({ passMs: fc.constantFrom(1, HOUR_MS / 2, 2 * HOUR_MS) }) },
  {
    weight: 6,
    arbitrary: fc.record({ act: fc.constantFrom("open", "tidy", "capture", "reopen") }),
  },
  { weight: 2, arbitrary: fc.record({ settings }) },
  fc.record({ close: id }),
  fc.record({ raise: fc.constant(DEFAULT_LIMITS) }),
  plain,
  retries,
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

const LIMITS = ["key-limit", "invalid-key", "invalid-count", "too-many-keys"];
const MARKS = [
  ...[...LIMITS, "claim-limit"].map((reason) => `a claim is granted after ${reason}`),
  ...LIMITS.map((reason) => `a session repeats ${reason} after a raise`),
  ...["key-limit", "claim-limit"].map((reason) => `a claim is repeated next to ${reason}`),
  "a session is repeated next to key-limit",
  "session-limit",
];
const FULL_SESSION_MARKS = [
  "a session is repeated next to answer-limit",
  "a session is granted after answer-limit",
];
const reached = new Reached();

class Replicas {
  readonly model: ClaimModel;
  /** The requests so far, with the first refusal of each. */
  readonly #sent = new Map<ClaimRequest, string | undefined>();
  readonly #disk = new FaultyDisk();
  #machine = new OracleMachine();
  #driver: ConsensusDriver | undefined;
  #under = { epoch: 0n as Epoch, now: 1_800_000_000_000 };
  /** An unread snapshot, and the log after it. */
  #late: { view: ReturnType<OracleMachine["capture"]>; log: [Uint8Array, Epoch][] } | undefined;

  constructor(limits: OracleLimits) {
    this.model = new ClaimModel(limits);
  }

  async open(): Promise<void> {
    const place = { directory: "/data", disk: this.#disk, segmentBytes: 4_096 };
    this.#driver = await fileDriver({ ...place, create: this.#under.epoch === 0n });
    // The driver leads for as long as it has a subscriber.
    const { value } = await this.#driver.leadership()[Symbol.asyncIterator]().next();
    this.#under.epoch = value.epoch;
    const window = { failoverAdvanceMs: 0, maxClockJumpMs: 2 ** 45, limits: this.model.limits };
    const outcome = await this.apply({ type: "take-over", ...this.#under, ...window });
    if (outcome.type === "taken-over") this.model.highWater = outcome.highWater;
  }

  async close(): Promise<void> {
    await this.#driver?.close();
  }

  /**
   * Applies `bytes` to the machine and the command to the file driver, and compares the outcomes.
   */
  async apply(command: OracleCommand, bytes = commandCodec.encode(command)) {
    if ("now" in command) this.model.clock = this.#under.now;
    const outcome = outcomeCodec.decode(this.#machine.apply(bytes, at(this.#under.epoch)));
    this.#late?.log.push([bytes, this.#under.epoch]);
    expect(await this.#driver?.submit(command)).toEqual({ type: "applied", outcome });
    return outcome;
  }

  async take(step: Step): Promise<void> {
    const { model } = this;
    const under = this.#under;
    const dated = (age?: number) => (age === undefined ? {} : { sinceMs: under.now - age });
    if ("passMs" in step) {
      under.now += step.passMs;
    } else if ("settings" in step) {
      await this.apply({ type: "claim-settings", ...under, ...step });
      model.configure(step.settings);
    } else if ("close" in step) {
      await this.apply({ type: "session-close", epoch: under.epoch, id: step.close });
      model.sessions.delete(step.close);
    } else if ("raise" in step) {
      await this.apply({ type: "raise-limits", epoch: under.epoch, limits: step.raise });
      model.limits = step.raise;
    } else if ("plain" in step) {
      const outcome = await this.apply({
        type: "sequence",
        epoch: under.epoch,
        groups: step.plain,
      });
      expect(outcome.type === "sequence" && outcome.groups.map(asModelAnswer)).toEqual(
        step.plain.map((group) => model.answerPlain(group)),
      );
    } else if ("retries" in step) {
      const sent = [...this.#sent.keys()];
      const retries = step.retries.flatMap((age) => sent.at(-1 - (age % sent.length)) ?? []);
      if (retries.length > 0) await this.#ask(retries);
    } else if ("requests" in step) {
      await this.#ask(
        step.requests.map(
          (each): ClaimRequest =>
            "name" in each
              ? { type: "claim", blocks: each.blocks, name: each.name, ...dated(each.ageMs) }
              : { type: "session", ...each, done: Math.min(each.done, each.serial - 1) },
        ),
      );
    } else if ("names" in step) {
      const claims = step.names.map((name) => ({ name, ...dated(step.ageMs) }));
      await this.#ask(
        claims.map((claim) => ({ type: "claim", blocks: [step.block], ...claim })),
        encodeBatch({ ...under, ...step.block, claims }),
      );
    } else if (step.act === "open") {
      const outcome = await this.apply({ type: "session-open", ...under });
      const id = model.open();
      expect(outcome).toMatchObject(id ? { id } : { refusal: { reason: "session-limit" } });
      if (id === undefined) reached.note("session-limit");
    } else if (step.act === "tidy") {
      const claims = [...model.claims.values()];
      const sessions = [...model.sessions.keys()];
      await this.apply({ type: "claims-tidy", ...under, claims, sessions });
      model.tidy();
    } else if (step.act === "reopen") {
      await this.close();
      await this.open();
    } else {
      this.#continueFromSnapshot();
      this.#late = { view: this.#machine.capture(), log: [] };
    }
  }

  /** Fills a new session with answers, retries at that limit, and acknowledges some answers. */
  async fillSession(): Promise<void> {
    for (const close of [...this.model.sessions.keys()]) await this.take({ close });
    await this.take({ act: "open" });
    const [id = 0] = this.model.sessions.keys();
    const blocks = [{ key: "wide", count: 1 }];
    const create = (serial: number, done = 0) =>
      ({ type: "session", blocks, id, serial, done }) as const;
    const all = Array.from({ length: SESSION_ANSWERS + 2 }, (_, at) => create(at + 1));
    for (let at = 0; at < SESSION_ANSWERS; at += 1_024) await this.#ask(all.slice(at, at + 1_024));
    await this.#ask(all.slice(-4));
    await this.#ask([create(SESSION_ANSWERS + 3, 2), ...all.slice(-4)]);
  }

  expectModelState(): void {
    const { forgottenMs, next, claims, sessions } = this.model;
    const expected = linesOf(
      forgottenMs,
      next,
      claims.values(),
      [...sessions].map(([id, { done, usedAtMs, answers }]) => [id, done, usedAtMs, answers.size]),
    );
    expect(linesOfView(this.#machine.state)).toBe(expected);
    this.#continueFromSnapshot();
    expect(linesOfView(this.#machine.state)).toBe(expected);
    expect(linesOfView(this.#driver?.view())).toBe(expected);
  }

  async #ask(requests: readonly ClaimRequest[], bytes?: Uint8Array): Promise<void> {
    const outcome = await this.apply({ type: "claim-blocks", ...this.#under, requests }, bytes);
    const answers = requests.map((each) => this.model.answer(each));
    expect(outcome.type === "claimed" && outcome.answers.map(asModelAnswer)).toEqual(answers);
    if (requests.length > 20) return;
    const refusals = answers.filter((answer) => !/^\d/.test(answer));
    for (const [at, request] of requests.entries()) {
      const answer = answers[at] ?? "";
      const before = this.#sent.get(request);
      const isRefused = refusals.includes(answer);
      this.#sent.set(request, before ?? (isRefused ? answer : undefined));
      const subject = `a ${request.type}`;
      if (answer.endsWith("again")) {
        for (const reason of refusals) reached.note(`${subject} is repeated next to ${reason}`);
      } else if (!isRefused) {
        reached.note(`${subject} is granted after ${before}`);
      } else if (answer === before && this.model.limits === DEFAULT_LIMITS) {
        reached.note(`${subject} repeats ${answer} after a raise`);
      }
    }
  }

  #continueFromSnapshot(): void {
    if (this.#late === undefined) return;
    this.#machine = restored(chunksOf(this.#late.view));
    for (const [bytes, epoch] of this.#late.log) this.#machine.apply(bytes, at(epoch));
    this.#late = undefined;
  }
}

function asModelAnswer(answer: ClaimAnswer | GroupOutcome): string {
  if (answer.type !== "granted") return answer.refusal.reason;
  return `${answer.starts}${"isRepeated" in answer && answer.isRepeated ? " again" : ""}`;
}

function linesOf(
  forgottenMs: number,
  next: Iterable<readonly [string, bigint]>,
  claims: Iterable<object>,
  sessions: readonly unknown[],
): string {
  const fields = ["key", "name", "first", "count", "atMs", "sinceMs"];
  const rows = [...claims].map((claim) => fields.map((field) => Reflect.get(claim, field)));
  return [forgottenMs, ...next, ...rows, ...sessions].map(String).sort().join("\n");
}

function linesOfView(view: OracleView | undefined): string {
  const claims = view?.claims ?? expect.fail("the driver keeps claims");
  return linesOf(
    claims.forgottenMs,
    [...(view?.sequences() ?? [])].map(([key, { next }]) => [key, next] as const),
    // Each claim is looked up by name, so that the index is checked too.
    [...claims.claims()].map(({ key, name }) => ({ key, name, ...claims.claim(key, name) })),
    [...claims.sessions()].map(([id, { done, usedAtMs }]) => [
      id,
      done,
      usedAtMs,
      claims.answersOf(id),
    ]),
  );
}

async function runCase(
  limits: OracleLimits,
  steps: readonly Step[],
  finish?: (replicas: Replicas) => Promise<void>,
): Promise<void> {
  const replicas = new Replicas(limits);
  await replicas.open();
  try {
    for (const [key, first] of Object.entries(FIRST)) {
      await replicas.apply({ type: "sequence-init", key, first });
      replicas.model.next.set(key, first);
    }
    for (const each of steps) await replicas.take(each);
    await finish?.(replicas);
    await replicas.take({ act: "reopen" });
    replicas.expectModelState();
  } finally {
    await replicas.close();
  }
}

const OPEN = { act: "open" } as const;

property(
  "claims and sessions are answered and stored as in a naive model",
  fc.property(
    fc.oneof(fc.constant(DEFAULT_LIMITS), limits),
    settings,
    fc.array(step, { maxLength: 40, size: "max" }),
    (limits, settings, steps) => runCase(limits, [{ settings }, OPEN, ...steps]),
  ),
  { runs: 60 },
);

/** Requests that only a limit refuses. */
const valid = fc.uniqueArray(
  block.filter(({ count }) => count > 0),
  { minLength: 1, maxLength: 2, selector: ({ key }) => key },
);
const validRequest = fc.oneof(
  fc.record({ blocks: valid, name: fc.nat(20).map(String), ageMs: fc.constant(0) }),
  fc.record({
    blocks: valid,
    id: fc.constant(1),
    serial: fc.integer({ min: 1, max: 40 }),
    done: fc.constant(0),
  }),
);
const validRequests = fc.record({ requests: fc.array(validRequest, { minLength: 8 }) });
const underLimits = fc
  .tuple(settings, validRequests, fc.oneof(plain, retries), validRequests, retries)
  .map(([settings, ...steps]): Step[] => [{ settings }, OPEN, OPEN, ...steps]);
const ROOMY = { maxClaims: 1e6, retentionMs: 0, maxSessions: 3 } as const;

property(
  "a limit leaves no trace of a refused request, and keeps no retry from its result",
  fc.property(
    fc.noBias(fc.tuple(limits, underLimits, retries, retries)),
    ([low, steps, ...later]) =>
      runCase(low, [...steps, { raise: DEFAULT_LIMITS }, later[0], { settings: ROOMY }, later[1]]),
  ),
  { runs: 300, quickRuns: 150, coreRuns: 15, afterRuns: reached.require(150, MARKS) },
);

property(
  "a session that is full of answers repeats them, and refuses only new requests",
  fc.property(fc.noBias(fc.tuple(limits, underLimits)), ([low, steps]) =>
    runCase(low, steps, (replicas) => replicas.fillSession()),
  ),
  { runs: 4, coreRuns: 1, afterRuns: reached.require(1, FULL_SESSION_MARKS) },
);
