/** A user's code may overwrite a buffer after it has handed over the bytes in it. */
import { describe, expect, onTestFinished, test } from "vitest";
import { HostLogNode } from "../../src/backends/host-log/node.ts";
import type { LogBackend } from "../../src/backends/host-log/options.ts";
import { envelope } from "../../src/envelope/envelope.ts";
import { entryOutcomeCodec, frameCodec } from "../../src/envelope/frame.ts";
import { EPOCH_ZERO } from "../../src/lib/base/epoch.ts";
import { slot } from "../../src/lib/base/ids.ts";
import { CHUNK_BYTES_MAX } from "../../src/lib/disk/snapshot-format.ts";
import type { Draft, RestoreSink, SnapshotView, StateMachine } from "../../src/log.ts";
import { simulateMachine } from "../../src/testing/cluster/machine-simulation.ts";
import { FaultyDisk } from "../../src/testing/faulty-disk.ts";
import { Hosts } from "../support/host-log/hosts.ts";
import { NodeWorld } from "../support/paxos/node-world.ts";

const WORDS = ["one", "two", "three"] as const;
const shared = Buffer.alloc(1_024);
const encode = (text: string): Uint8Array => shared.subarray(0, shared.write(text));
const decode = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

/** Encodes a chunk, and lets other code use the encoder at the earliest opportunity. */
function encodeBriefly(text: string): Uint8Array {
  queueMicrotask(() => shared.fill("?"));
  return encode(text);
}

type EncodeChunks = (words: readonly string[]) => ReturnType<SnapshotView["chunks"]>;

const CHUNKS = {
  *"a generator"(words) {
    for (const word of words) yield encode(word);
  },
  async *"an asynchronous generator"(words) {
    for (const word of words) yield encode(word);
  },
  *"a generator whose encoder has other users"(words) {
    for (const word of words) yield encodeBriefly(word);
  },
  "an array whose encoder has other users": (words) => [encodeBriefly(words.join(" "))],
} satisfies Record<string, EncodeChunks>;

/** Stores and echoes its commands. All instances encode everything into one buffer. */
class Echo implements StateMachine {
  words: readonly string[] = [];
  readonly #encodeChunks: EncodeChunks;

  constructor(encodeChunks: EncodeChunks = CHUNKS["a generator"]) {
    this.#encodeChunks = encodeChunks;
  }

  apply(command: Uint8Array): Uint8Array {
    this.words = [...this.words, decode(command)];
    return encode(decode(command));
  }

  check(command: Uint8Array): Uint8Array | undefined {
    return decode(command) === "wrong" ? encode("reason") : undefined;
  }

  draft(): Draft {
    return {
      apply: (command) => ({ accepted: true, result: encode(decode(command)) }),
      commit: () => void encode("committed"),
      abandon: () => void encode("abandoned"),
    };
  }

  capture(): SnapshotView {
    const { words } = this;
    return { chunks: () => this.#encodeChunks(words), release: () => undefined };
  }

  stage(): RestoreSink {
    const words: string[] = [];
    const discard = () => undefined;
    const install = () => {
      this.words = words;
    };
    const write = (chunk: Uint8Array) => void words.push(...decode(chunk).split(" "));
    return { write, discard, finish: () => ({ install, discard }) };
  }
}

function createPaxosStarter() {
  const world = new NodeWorld(1);
  onTestFinished(() => world.end());
  return async (machine: StateMachine) => {
    const { node } = await world.start(1, { machine });
    await world.leader();
    return { log: node, snapshot: () => node.snapshot({ deadlineMs: 10_000 }) };
  };
}

function createHostLogStarter() {
  const hosts = new Hosts();
  onTestFinished(() => hosts[Symbol.dispose]());
  let starts = 0;
  return async (machine: StateMachine) => {
    const log = await HostLogNode.open(
      { backend: hosts.backend, machine, node: 1, init: starts === 0 },
      { timers: hosts.timers, random: () => 0, writer: `start-${++starts}` },
    );
    await hosts.pass(100);
    return { log, snapshot: () => log.compact() };
  };
}

describe.each([
  ["Paxos", createPaxosStarter],
  ["a host's log", createHostLogStarter],
])("on %s", (_, createStarter) => {
  describe.each([false, true])("with an envelope: %s", (hasEnvelope) => {
    const wrap = (echo: Echo) => (hasEnvelope ? envelope({ echo }) : echo);

    test.each(Object.entries(CHUNKS))("a restart restores the chunks of %s", async (_, chunks) => {
      const start = createStarter();
      const original = new Echo(chunks);
      original.words = WORDS; // They are not in the log, so a replay cannot hide a bad snapshot.
      const { log, snapshot } = await start(wrap(original));
      await snapshot();
      await log.close();

      const restored = new Echo();
      await start(wrap(restored));
      expect(restored.words).toEqual(WORDS);
    });
  });

  test("each proposer receives its own result, which is still a Buffer", async () => {
    const { log } = await createStarter()(new Echo());
    const outcomes = await Promise.all(WORDS.map((word) => log.propose(encode(word))));
    expect(outcomes.map((each) => each.type === "applied" && each.result.toString())).toEqual(
      WORDS,
    );
  });
});

describe("an envelope", () => {
  function applyTogether(last: string) {
    const entry = frameCodec.encode([
      ...WORDS.map((word) => ({ channel: "first", command: Buffer.from(word) })),
      { channel: "last", command: Buffer.from(last) },
    ]);
    const machine = envelope({ first: new Echo(), last: new Echo() });
    const at = { slot: slot(1), epoch: EPOCH_ZERO, earlier: [] };
    return entryOutcomeCodec.decode(machine.apply(entry, at));
  }

  test("keeps the result of each part", () => {
    const outcome = applyTogether("four");
    expect(outcome.type === "applied" && outcome.results.map(decode)).toEqual([...WORDS, "four"]);
  });

  test("keeps the reason for a refusal", () => {
    const outcome = applyTogether("wrong");
    expect(outcome.type === "refused" && decode(outcome.result)).toBe("reason");
  });

  test("keeps all of a chunk that it splits into fragments", async () => {
    const buffer = Buffer.alloc(CHUNK_BYTES_MAX);
    const echo = new Echo(function* () {
      yield buffer.fill("a");
    });
    const restored = new Echo();
    const sink = envelope({ echo: restored }).stage();
    for await (const fragment of envelope({ echo }).capture().chunks()) {
      buffer.fill("?");
      await sink.write(fragment);
    }
    (await sink.finish()).install();
    expect(restored.words.map((word) => word.indexOf("?"))).toEqual([-1]);
  });
});

test("a page of a host's log survives the read that checks a gap", async () => {
  using hosts = new Hosts({ isConsecutive: false });
  const backend: LogBackend = {
    ...hosts.backend,
    async *read(from) {
      for (const { position, bytes } of hosts.log.entries) {
        if (position < from) continue;
        shared.set(bytes);
        yield [{ position, bytes: shared.subarray(0, bytes.length) }];
      }
    },
  };
  const { log, journal } = await hosts.start({ backend, init: true });
  hosts.log.last += 10;
  await hosts.write(...WORDS);
  await log.barrier();
  expect(journal.texts).toEqual(WORDS);
});

describe("simulateMachine", () => {
  const simulate = (create: () => Echo, seed: number) =>
    simulateMachine({
      seed,
      create,
      events: 400,
      command: (random) => encode(random.pick(WORDS)),
      state: ({ words }) => words.join(),
    });

  test("passes a correct machine that reuses its buffer", async () => {
    let restores = 0;
    class Counted extends Echo {
      override stage(): RestoreSink {
        restores += 1;
        return super.stage();
      }
    }
    for (let seed = 1; seed <= 10; seed++) await simulate(() => new Counted(), seed);
    expect(restores).toBeGreaterThan(0);
  });

  test("finds results that differ although they share a buffer", async () => {
    let calls = 0;
    class Nondeterministic extends Echo {
      override apply(): Uint8Array {
        return encode(calls++ === 0 ? "one" : "two");
      }
    }
    await expect(simulate(() => new Nondeterministic(), 1)).rejects.toThrow("equal-results");
  });
});

test("FaultyDisk stores what a Buffer held when the write began", async () => {
  const disk = new FaultyDisk();
  await disk.makeDirectory("/data");
  const file = await disk.create("/data/file");
  await Promise.all([file.write(encode("one"), 0), file.write(encode("two"), 3)]);
  expect(decode(await disk.read("/data/file"))).toBe("onetwo");
});
