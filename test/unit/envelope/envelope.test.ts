import { describe, expect, test } from "vitest";
import { envelope } from "../../../src/envelope/envelope.ts";
import { type EntryOutcome, entryOutcomeCodec, frameCodec } from "../../../src/envelope/frame.ts";
import { decodeUtf8Strict, encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { slot } from "../../../src/lib/base/ids.ts";
import { InvariantViolation } from "../../../src/lib/base/invariant.ts";
import type { StateMachine } from "../../../src/log.ts";
import { fromHex } from "../../support/decoding.ts";
import { TallyMachine } from "../../support/paxos/tally-machine.ts";

const AT = { slot: slot(7), epoch: epoch(3n), earlier: [] };

describe("the names of an envelope's machines", () => {
  const machine = new TallyMachine();
  test.each<readonly [string, Record<string, StateMachine>]>([
    ["an empty set of machines", {}],
    ["a name with a capital letter", { Orders: machine }],
    ["a name that is too long", { ["o".repeat(33)]: machine }],
    ["the name of the prototype", { ["__proto__"]: machine }],
    ["a number", { 1: machine }],
    ["one machine under two names", { orders: machine, bills: machine }],
  ])("%s is refused", (_, machines) => {
    expect(() => envelope(machines)).toThrow("TSO_INVALID_OPTION");
  });

  test("the name of an inherited property is a valid name", () => {
    const whole = envelope({ constructor: new TallyMachine() });
    expect(whole.channels).toEqual(["constructor"]);
    expect(() => whole.apply(entry("valueof a1"), AT)).toThrow(
      "entry 7 is for channel valueof, but this release has only constructor",
    );
  });
});

describe("an instance of a machine can serve several envelopes", () => {
  test("concurrently, if it is stateless", () => {
    const echo = Object.assign(new TallyMachine(), { apply: (command: Uint8Array) => command });
    for (const each of [envelope({ echo }), envelope({ echo })]) {
      const outcome = entryOutcomeCodec.decode(each.apply(entry("echo a1"), AT));
      expect(outcome).toEqual({ type: "applied", results: [encodeUtf8("a1")] });
    }
  });

  test("after a start that applied nothing, and after the program has emptied it", () => {
    const app = new TallyMachine();
    envelope({ app });
    const first = envelope({ app }).apply(entry("app a1"), AT);
    app.tallies.clear();
    expect(envelope({ app }).apply(entry("app a1"), AT)).toEqual(first);
  });
});

describe("an invalid compound entry is refused in the same way everywhere, and changes nothing", () => {
  test.each<readonly [string, readonly string[], RegExp]>([
    ["its last part shares a channel", ["first a1", "last a1", "last a1"], /shares a channel/],
    ["an earlier part's machine has no draft", ["plain a1", "last a1"], /plain has no draft/],
    ["the last part's machine has no check", ["first a1", "plain a1"], /plain has no check/],
  ])("%s", (_, parts, detail) => {
    const world = newWorld();
    expect(world.apply(...parts)).toEqual({
      type: "malformed",
      detail: expect.stringMatching(detail),
    });
    expect(world.tallies()).toEqual([{}, {}, {}]);
  });
});

describe("an entry that another release may understand stops this one", () => {
  test.each<readonly [string, Uint8Array, string]>([
    [
      "an entry of a later format",
      fromHex("9266c0"),
      "an entry of an envelope has format 102, and this release reads up to 101",
    ],
    [
      "an entry for a channel that is not known here",
      entry("orders a1"),
      "entry 7 is for channel orders, but this release has only first, plain, last",
    ],
    [
      "a compound entry whose middle part is for an unknown channel",
      entry("first a1", "orders a1", "last a1"),
      "entry 7 is for channel orders",
    ],
    [
      "a compound entry whose last part is for an unknown channel",
      entry("first a1", "orders a1"),
      "entry 7 is for channel orders",
    ],
  ])("%s", (_, bytes, message) => {
    const { whole, tallies } = newWorld();
    expect(() => whole.apply(bytes, AT)).toThrow(`TSO_WRONG_FORMAT: ${message}`);
    expect(tallies()).toEqual([{}, {}, {}]);
  });
});

describe("a machine that throws, or returns no bytes, stops the node with an error that names channel and entry", () => {
  const bug = (): never => {
    throw new Error("a bug");
  };
  const later = (): never => Promise.resolve(encodeUtf8("late")) as never;
  const draft = {
    apply: () => ({ accepted: true, result: encodeUtf8("done") }),
    commit: () => undefined,
    abandon: () => undefined,
  };
  test.each<readonly [string, Partial<StateMachine>, readonly string[], RegExp]>([
    ["apply", { apply: bug }, ["faulty a1"], /a bug/],
    ["apply returns a promise", { apply: later }, ["faulty a1"], /returned a Promise/],
    ["apply, of the last part", { apply: bug }, ["first a1", "faulty a1"], /a bug/],
    ["check", { check: bug }, ["first a1", "faulty a1"], /a bug/],
    ["check returns a promise", { check: later }, ["first a1", "faulty a1"], /returned a Promise/],
    ["draft", { draft: bug }, ["faulty a1", "last a1"], /a bug/],
    [
      "draft returns undefined",
      { draft: () => undefined as never },
      ["faulty a1", "last a1"],
      /returned nothing/,
    ],
    [
      "a draft's apply",
      { draft: () => ({ ...draft, apply: bug }) },
      ["faulty a1", "last a1"],
      /a bug/,
    ],
    [
      "a draft's apply returns a promise",
      { draft: () => ({ ...draft, apply: later }) },
      ["faulty a1", "last a1"],
      /returned undefined/,
    ],
    [
      "a draft's commit",
      { draft: () => ({ ...draft, commit: bug }) },
      ["faulty a1", "last a1"],
      /a bug/,
    ],
    [
      "a draft's abandon",
      { draft: () => ({ ...draft, abandon: bug }) },
      ["faulty a1", "last a99"],
      /a bug/,
    ],
  ])("%s", (_, fault, parts, message) => {
    const faulty: StateMachine = Object.assign(new TallyMachine(), fault);
    const whole = envelope({ first: new TallyMachine(), faulty, last: new TallyMachine() });
    const stopped = thrownBy(() => whole.apply(entry(...parts), AT));
    expect(stopped).toBeInstanceOf(InvariantViolation);
    expect(stopped).toMatchObject({
      details: { channel: "faulty", slot: 7, error: expect.stringMatching(message) },
      cause: expect.any(Error),
    });
  });
});

function newWorld() {
  const first = new TallyMachine();
  const plain = new TallyMachine();
  const last = new TallyMachine();
  const whole = envelope({
    first,
    plain: Object.assign(plain, { check: undefined, draft: undefined }),
    last,
  });
  return {
    whole,
    apply: (...parts: readonly string[]): EntryOutcome =>
      entryOutcomeCodec.decode(whole.apply(entry(...parts), AT)),
    tallies: () => [first, plain, last].map(({ tallies }) => Object.fromEntries(tallies)),
  };
}

/** Encodes an entry from parts of the form "CHANNEL COMMAND". */
function entry(...parts: readonly string[]): Uint8Array {
  return frameCodec.encode(
    parts.map((part) => {
      const [channel = "", command = ""] = part.split(" ");
      return { channel, command: encodeUtf8(command) };
    }),
  );
}

function thrownBy(work: () => unknown): unknown {
  try {
    return expect.fail(`it returned ${decodeUtf8Strict(work() as Uint8Array)}`);
  } catch (error) {
    return error;
  }
}
