/** The evidence against which the answers of the nodes on a host's log are checked. */
import assert from "node:assert/strict";
import { expect } from "vitest";
import { type LogBackend, resolveOptions } from "../../../../src/backends/host-log/options.ts";
import type { LogRecord } from "../../../../src/backends/host-log/record.ts";
import { type Entry, type Progress, Replica } from "../../../../src/backends/host-log/replica.ts";
import { decodeSnapshot } from "../../../../src/backends/host-log/snapshot-format.ts";
import { envelope } from "../../../../src/envelope/envelope.ts";
import { frameCodec } from "../../../../src/envelope/frame.ts";
import { epochFromParts } from "../../../../src/lib/base/epoch.ts";
import { slot as toSlot } from "../../../../src/lib/base/ids.ts";
import type { ProposalOutcome, StateMachine } from "../../../../src/log.ts";
import { commandCodec } from "../../../../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../../src/oracle/rules/machine.ts";
import { Journal } from "../../../support/host-log/hosts.ts";

/** Returns an envelope whose oracle has limits, and so grants numbers without a server. */
export function createMachine(journal: StateMachine): StateMachine {
  const oracle = new OracleMachine();
  const epoch = epochFromParts(0n, 1n);
  const timing = { now: 1, failoverAdvanceMs: 1, maxClockJumpMs: 1 };
  const takeOver = commandCodec.encode({
    type: "take-over",
    epoch,
    ...timing,
    limits: DEFAULT_LIMITS,
  });
  oracle.apply(takeOver, { slot: toSlot(1), epoch, earlier: [] });
  return envelope({ oracle, journal });
}

/** Returns the journal's command in a frame. */
export function readText(frame: Uint8Array): string {
  return Buffer.from(frameCodec.decode(frame).at(-1)?.command ?? []).toString();
}

/** A reader that sees each entry as it is appended, and therefore never needs a snapshot. */
export class Witness {
  readonly journal = new Journal();
  readonly replica: Replica;
  /** The outcome of each command that has taken effect, in the log's order. */
  readonly outcomes = new Map<string, ProposalOutcome>();
  /** The position through which the first node was given the state. */
  adoptedAt = 0;
  readonly #backend: LogBackend;
  readonly #entries: Entry[] = [];
  /** The progress, and the number of lines in the journal, at each position. */
  readonly #states = new Map<number, { progress: Progress; lines: number }>();

  constructor(backend: LogBackend) {
    this.#backend = backend;
    this.replica = this.#createReplica(this.journal);
  }

  /** Applies a new entry, and returns its record if that has taken effect. */
  read(entry: Entry): LogRecord | undefined {
    const before = this.replica.progress;
    const applied = this.replica.apply(entry);
    const { progress } = this.replica;
    this.#entries.push(entry);
    this.#states.set(entry.position, { progress, lines: this.journal.lines.length });
    assert(applied.status !== "diverged", "a writer has read another history");
    if (applied.status !== "record" || progress.leader?.position !== entry.position) {
      return undefined;
    }
    const { body, writer } = applied.record;
    if (body.type !== "commands") return applied.record;
    assert.equal(writer, before.leader?.writer, "a deposed leader's record has taken effect");
    let { slot } = before;
    for (const [at, frame] of body.commands.entries()) {
      const text = readText(frame);
      const outcome: (typeof applied.outcomes)[number] | undefined = applied.outcomes[at];
      assert(!this.outcomes.has(text), `command ${text} has taken effect twice`);
      assert(outcome?.type === "applied" && outcome.slot > slot, "a slot has not increased");
      slot = outcome.slot;
      this.outcomes.set(text, outcome);
    }
    return applied.record;
  }

  /** Checks that a journal has exactly the commands through `position`. */
  checkJournal({ lines }: Journal, position: number): void {
    const expected = this.journal.lines.slice(0, this.#states.get(position)?.lines ?? 0);
    assert.equal(JSON.stringify(lines), JSON.stringify(expected));
  }

  /** Checks that a snapshot restores the live state of its position, and returns that position. */
  async checkSnapshot(bytes: Uint8Array): Promise<number> {
    const { progress, chunks } = decodeSnapshot(bytes);
    // A node that has adopted a log with `init.position` (shared-log.md) has no slot until it
    // applies a command.
    const live = this.#states.get(progress.position)?.progress;
    const isAdopted = progress.slot === 0 && (live?.slot ?? 0) <= this.adoptedAt;
    expect(progress).toEqual(isAdopted ? { ...live, slot: 0 } : live);
    const journal = new Journal();
    const sink = createMachine(journal).stage();
    for (const chunk of chunks) await sink.write(chunk);
    (await sink.finish()).install();
    this.checkJournal(journal, progress.position);
    return progress.position;
  }

  /**
   * Replays the log as a reader that misses or refuses one command. That reader must apply no
   * command whose writer had read that one, because their numbers could differ.
   */
  checkDeviation(deviation: "misses" | "refuses", text: string): void {
    const position = this.journal.lines.find((line) => line.text === text)?.position;
    assert(position !== undefined);
    const replica = this.#createReplica(new Journal(deviation === "refuses" ? text : undefined));
    for (const entry of this.#entries) {
      if (deviation === "misses" && entry.position === position) continue;
      const applied = replica.apply(entry);
      if (applied.status === "diverged") return;
      if (applied.status !== "record" || applied.outcomes.length === 0) continue;
      assert(
        applied.record.seen.position < position,
        `a reader that ${deviation} ${text} continues`,
      );
    }
  }

  #createReplica(journal: Journal): Replica {
    const machine = createMachine(journal);
    return new Replica(
      resolveOptions({ backend: this.#backend, machine, node: 0, hostChannel: "journal" }),
    );
  }
}
