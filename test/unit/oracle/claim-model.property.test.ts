/**
 * Compares the rules, the claim store and the codecs with a naive model. The cases cover log
 * entries of formats 3 to 6, snapshots that are read while commands continue, and the file driver.
 */
import * as fc from "fast-check";
import { expect } from "vitest";
import { hashString } from "../../../src/lib/base/collections/hash.ts";
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import type { ConsensusDriver, OracleView } from "../../../src/oracle/driver.ts";
import { fileDriver } from "../../../src/oracle/drivers/file.ts";
import type { ClaimAnswer, ClaimRequest } from "../../../src/oracle/rules/claims/commands.ts";
import { commandCodec, outcomeCodec } from "../../../src/oracle/rules/codec.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { encodeBatch } from "../../support/oracle/batch-formats.ts";
import { at, chunksOf, restored } from "../../support/oracle/oracle-life.ts";
import { property } from "../../support/property.ts";
import { ClaimModel } from "./claim-model.ts";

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
  key: fc.constantFrom("a", "a", "ü", "wide", "ending"),
  count: fc.constantFrom(1, 1, 1, 2, 200, 0),
});
const blocks = fc.array(block, { minLength: 1, maxLength: 2 });
const ageMs = fc.constantFrom(undefined, 0, 0, 1_000, HOUR_MS, -HOUR_MS / 4, -5 * HOUR_MS);
const serial = fc.integer({ min: 1, max: 8 });
const id = fc.integer({ min: 1, max: 4 });
const settings = fc.record({
  maxClaims: fc.constantFrom(1e6, 1e6, 5),
  retentionMs: fc.constantFrom(0, HOUR_MS, 3 * HOUR_MS),
  maxSessions: fc.constant(3),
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
const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ requests: fc.array(request, { minLength: 1 }) }) },
  { weight: 4, arbitrary: fc.record({ block, names: batchNames, ageMs }) },
  { weight: 2, arbitrary: fc.record({ passMs: fc.constantFrom(1, HOUR_MS / 2, 2 * HOUR_MS) }) },
  {
    weight: 6,
    arbitrary: fc.record({ act: fc.constantFrom("open", "tidy", "capture", "reopen") }),
  },
  fc.record({ settings }),
  fc.record({ close: id }),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

class Replicas {
  readonly model = new ClaimModel();
  readonly #disk = new FaultyDisk();
  #machine = new OracleMachine();
  #driver: ConsensusDriver | undefined;
  #under = { epoch: 0n as Epoch, now: 1_800_000_000_000 };
  /** An unread snapshot, and the log after it. */
  #late: { view: ReturnType<OracleMachine["capture"]>; log: [Uint8Array, Epoch][] } | undefined;

  async open(): Promise<void> {
    const place = { directory: "/data", disk: this.#disk, segmentBytes: 4_096 };
    this.#driver = await fileDriver({ ...place, create: this.#under.epoch === 0n });
    // The driver leads for as long as it has a subscriber.
    const { value } = await this.#driver.leadership()[Symbol.asyncIterator]().next();
    this.#under.epoch = value.epoch;
    const window = { failoverAdvanceMs: 0, maxClockJumpMs: 2 ** 45, limits: DEFAULT_LIMITS };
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
      await this.apply({ type: "session-open", ...under });
      model.open();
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
    expect(outcome.type === "claimed" && outcome.answers.map(asModelAnswer)).toEqual(
      requests.map((each) => this.model.answer(each)),
    );
  }

  #continueFromSnapshot(): void {
    if (this.#late === undefined) return;
    this.#machine = restored(chunksOf(this.#late.view));
    for (const [bytes, epoch] of this.#late.log) this.#machine.apply(bytes, at(epoch));
    this.#late = undefined;
  }
}

function asModelAnswer(answer: ClaimAnswer): string {
  if (answer.type !== "granted") return answer.refusal.reason;
  return `${answer.starts}${answer.isRepeated ? " again" : ""}`;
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

property(
  "claims and sessions are answered and stored as in a naive model",
  fc.property(settings, fc.array(step, { maxLength: 40, size: "max" }), async (settings, steps) => {
    const replicas = new Replicas();
    await replicas.open();
    try {
      for (const [key, first] of Object.entries(FIRST)) {
        await replicas.apply({ type: "sequence-init", key, first });
        replicas.model.next.set(key, first);
      }
      for (const each of [{ settings }, { act: "open" }, ...steps, { act: "reopen" }] as const) {
        await replicas.take(each);
      }
      replicas.expectModelState();
    } finally {
      await replicas.close();
    }
  }),
  { runs: 60 },
);
