import { expect, test } from "vitest";
import { envelope } from "../../../src/envelope/envelope.ts";
import { frameCodec } from "../../../src/envelope/frame.ts";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { OracleError, WrongRelease } from "../../../src/lib/base/errors.ts";
import { slot } from "../../../src/lib/base/ids.ts";
import { CHUNK_BYTES_MAX } from "../../../src/lib/disk/snapshot-format.ts";
import type { RestoreSink, SnapshotView, StateMachine } from "../../../src/log.ts";
import { TallyMachine } from "../../support/paxos/tally-machine.ts";

test("a chunk may be as long as a log allows, and is restored unchanged", async () => {
  const chunks = [
    new Uint8Array(CHUNK_BYTES_MAX).fill(1),
    new Uint8Array(),
    Uint8Array.of(1, 2, 3),
  ];
  const pieces = [
    ...synchronous(
      envelope({ large: holder(chunks) })
        .capture()
        .chunks(),
    ),
  ];
  expect(Math.max(...pieces.map(({ length }) => length))).toBeLessThanOrEqual(CHUNK_BYTES_MAX);
  const back: Uint8Array[] = [];
  const sink = envelope({ large: holder([], { write: (chunk) => void back.push(chunk) }) }).stage();
  for (const piece of pieces) await sink.write(piece);
  expect(back.map(({ length }) => length)).toEqual([CHUNK_BYTES_MAX, 0, 3]);
  expect(Buffer.concat(back).equals(Buffer.concat(chunks))).toBe(true);
});

test("no machine is staged if the release lacks another one", () => {
  const newer = envelope({ known: new TallyMachine(), later: new TallyMachine() });
  newer.apply(frameCodec.encode([{ channel: "later", command: encodeUtf8("a1") }]), {
    slot: slot(2),
    epoch: epoch(1n),
    earlier: [],
  });
  const pieces = synchronous(newer.capture().chunks());
  const known = holder([]);
  known.stage = () => expect.fail("staging began, and would never be discarded");
  const sink = envelope({ known }).stage();
  expect(() => [...pieces].map((piece) => sink.write(piece))).toThrow(
    "it has the channel later, but this release has only known",
  );
  sink.discard();
});

test("two machines that fail to finish cause one rejection, and none that is unhandled", async () => {
  const strays: unknown[] = [];
  const note = (reason: unknown): void => void strays.push(reason);
  process.on("unhandledRejection", note);
  try {
    const pieces = synchronous(
      envelope({ first: holder([]), second: holder([]) })
        .capture()
        .chunks(),
    );
    const first = holder([], { finish: () => Promise.reject(new Error("first")) });
    const second = holder([], {
      finish: () => {
        throw new Error("second");
      },
    });
    const sink = envelope({ first, second }).stage();
    for (const piece of pieces) await sink.write(piece);
    await expect((async () => sink.finish())()).rejects.toThrow("first");
    await new Promise((resolve) => setImmediate(resolve));
    expect(strays).toEqual([]);
  } finally {
    process.off("unhandledRejection", note);
  }
});

const cause = Object.assign(new Error("boom"), { code: "EIO" });
const ignore = (): void => undefined;
const reject = () => Promise.reject(cause);
function fail(): never {
  throw cause;
}

function withView(view: Partial<SnapshotView>): StateMachine {
  return { ...holder([]), capture: () => ({ chunks: () => [], release: ignore, ...view }) };
}

function withSink(sink: Partial<RestoreSink>): StateMachine {
  return holder([Uint8Array.of(1)], sink);
}

async function saveAndRestore(ledger: StateMachine): Promise<void> {
  const machine = envelope({ healthy: holder([]), ledger });
  const view = machine.capture();
  const sink = machine.stage();
  for await (const chunk of view.chunks()) await sink.write(chunk);
  view.release();
  (await sink.finish()).install();
}

test.each<[string, StateMachine]>([
  ["capture", { ...holder([]), capture: fail }],
  ["chunks", withView({ chunks: fail })],
  ["chunks", withView({ chunks: () => ({ [Symbol.iterator]: () => ({ next: fail }) }) })],
  ["chunks", withView({ chunks: () => ({ [Symbol.asyncIterator]: () => ({ next: reject }) }) })],
  ["release", withView({ release: fail })],
  ["stage", { ...holder([]), stage: fail }],
  ["write", withSink({ write: fail })],
  ["write", withSink({ write: reject })],
  ["finish", withSink({ finish: fail })],
  ["finish", withSink({ finish: reject })],
  ["install", withSink({ finish: () => ({ install: fail, discard: ignore }) })],
  ["install", withSink({ finish: async () => ({ install: fail, discard: ignore }) })],
])("an error in %s() names the channel and the method (case %#)", async (method, ledger) => {
  await expect(saveAndRestore(ledger)).rejects.toMatchObject({
    message: `boom (in the snapshot method ${method}() of channel ledger)`,
    code: "EIO",
    cause,
  });
});

test("an OracleError keeps its class and code, and a WrongRelease error is passed on unchanged", async () => {
  const restore = (error: Error) =>
    saveAndRestore(withSink({ write: () => Promise.reject(error) }));
  const damaged = restore(new OracleError("TSO_WRONG_FORMAT", "a bad row"));
  await expect(damaged).rejects.toBeInstanceOf(OracleError);
  await expect(damaged).rejects.toThrow(/^TSO_WRONG_FORMAT: a bad row .*write.* ledger/);
  const newer = new WrongRelease("a newer row");
  await expect(restore(newer)).rejects.toBe(newer);
});

/** A machine whose snapshot and restore the test controls. */
function holder(chunks: readonly Uint8Array[], sink: Partial<RestoreSink> = {}): StateMachine {
  const nothing = (): void => undefined;
  return {
    apply: (command) => command,
    capture: () => ({ chunks: () => chunks, release: nothing }),
    stage: () => ({
      write: nothing,
      finish: () => ({ install: nothing, discard: nothing }),
      discard: nothing,
      ...sink,
    }),
  };
}

function synchronous(
  chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
): Iterable<Uint8Array> {
  return Symbol.iterator in chunks ? chunks : expect.fail("nothing here needs to wait");
}
