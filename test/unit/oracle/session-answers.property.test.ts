import * as fc from "fast-check";
import { expect } from "vitest";
import type { ClaimChange } from "../../../src/oracle/rules/claims/claim.ts";
import { ClaimDraft } from "../../../src/oracle/rules/claims/draft.ts";
import { ClaimTables } from "../../../src/oracle/rules/claims/state.ts";
import { property } from "../../support/property.ts";

const IDS = [1, 2];
/** Clients start at a serial beyond V8's range of small integers. */
const BASE = 2 ** 52;
const id = fc.constantFrom(...IDS);
const step = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      type: fc.constant("answer"),
      id,
      ahead: fc.integer({ min: 1, max: 8 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("done"), id, ahead: fc.nat({ max: 4 }) }) },
  fc.record({ type: fc.constantFrom("drop", "capture", "commit", "commit"), id }),
);

/** What the tables should hold: the first value of each answer, by session and serial. */
class Model {
  sessions = new Map(IDS.map((id) => [id, { done: BASE, starts: new Map<number, bigint>() }]));
  #granted = 0n;

  /** Returns the change, or `undefined` where the rules would make none. */
  take({ type, id, ahead = 0 }: { type: string; id: number; ahead?: number }) {
    const session = this.sessions.get(id);
    if (session === undefined) return undefined;
    const serial = session.done + ahead;
    if (type === "drop") {
      this.sessions.delete(id);
      return { type: "session-dropped", id } as const;
    }
    if (type === "done") {
      session.done = serial;
      for (const kept of session.starts.keys()) if (kept <= serial) session.starts.delete(kept);
      return { type: "session", id, session: { done: serial, usedAtMs: 0 } } as const;
    }
    // The rules answer each serial only once.
    if (session.starts.has(serial)) return undefined;
    const start = this.#granted++;
    session.starts.set(serial, start);
    const outcome = { type: "granted", starts: [start] } as const;
    return { type: "session-answer", id, serial, outcome } as const;
  }

  get lines() {
    return [...this.sessions]
      .flatMap(([id, { starts }]) =>
        [...starts].map(([serial, start]) => `${id} ${serial} ${start}`),
      )
      .sort();
  }

  expectIn(state: ClaimTables | ClaimDraft) {
    expect(state.answerCount).toBe(this.lines.length);
    for (const id of IDS) {
      const { done, starts } = this.sessions.get(id) ?? { done: BASE, starts: new Map() };
      expect(state.answersOf(id)).toBe(starts.size);
      for (let serial = done - 1; serial <= done + 9; serial++) {
        const start = starts.get(serial);
        const outcome = start === undefined ? undefined : { type: "granted", starts: [start] };
        expect(state.answer(id, serial)).toEqual(outcome);
        const between = [...starts.keys()].filter((kept) => kept > done + 1 && kept <= serial);
        expect(state.answersBetween(id, done + 1, serial)).toBe(between.length);
      }
    }
  }
}

property(
  "a draft and the tables store session answers, and a capture is unaffected by later changes",
  fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
    const model = new Model();
    const tables = new ClaimTables();
    for (const id of IDS) {
      tables.change({ type: "session", id, session: { done: BASE, usedAtMs: 0 } });
    }
    let draft = new ClaimDraft(tables);
    let changes: ClaimChange[] = [];
    const captures: [Iterable<ClaimChange>, string[]][] = [];
    for (const next of [...steps, { type: "commit", id: 1 }]) {
      if (next.type === "commit" || next.type === "capture") {
        for (const change of changes) tables.change(change);
        draft = new ClaimDraft(tables);
        changes = [];
        model.expectIn(tables);
        if (next.type === "capture") captures.push([tables.capture(), model.lines]);
        continue;
      }
      const change = model.take(next);
      if (change === undefined) continue;
      draft.change(change);
      changes.push(change);
      model.expectIn(draft);
    }
    for (const [captured, lines] of captures) {
      const found = [...captured].flatMap((change) =>
        change.type === "session-answer" && change.outcome.type === "granted"
          ? `${change.id} ${change.serial} ${change.outcome.starts[0]}`
          : [],
      );
      expect(found.sort()).toEqual(lines);
    }
  }),
);
