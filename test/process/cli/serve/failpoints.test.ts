/**
 * Real nodes and their clients, with failures between a decision and its answer. The clients'
 * answers must keep all guarantees, and the nodes must end with the same state. `npm run
 * failpoints` does the same at every failpoint, with every action and on every kind of node.
 *
 * `SEED` decides which random failures the last test injects.
 */
import { expect, test } from "vitest";
import { batchesOf, commandOf, runBatch } from "../../../support/injections/campaign.ts";
import {
  drawInjections,
  type Injection,
  injectionText,
  parseInjections,
} from "../../../support/injections/injection.ts";
import { cellsOf } from "../../../support/injections/matrix.ts";
import { nightlyOnly } from "../../../support/seeds.ts";

const SEED = Number(process.env["SEED"] ?? Date.now() % 1_000_000);

/** Each failure separates a decision from its answer. */
const CLUSTER = `
  leader:log/after-write=kill@2
  leader:server/after-sequence=kill@3
  leader:server/before-answer=drop@20%
  next:server/after-take-over=kill@1
  leader:server/window-closed=delay:200ms
  leader:server/before-confirm=stall@1
  follower:log/before-accepted=drop@20%
  client:client/before-delivery=kill@5`;
const SINGLE = `
  single:journal/after-write=kill@2
  single:server/after-sequence=kill@3
  single:journal/before-write=error:ENOSPC@2
  single:server/before-answer=drop@20%`;

test.each([
  ["a cluster continues, and its clients get no wrong answer,", CLUSTER],
  ["a single server starts again, and its clients get no wrong answer,", SINGLE],
])("%s when it fails between a decision and its answer", { timeout: 300_000 }, async (_, text) => {
  const injections = parseInjections(text);
  const missed = new Set(injections.map(injectionText));
  const problems = await runBatch(injections, {
    seed: SEED,
    onOutcome: (injection, { happened }) => happened > 0 && missed.delete(injectionText(injection)),
  });
  expect(
    { problems: problems.length, first: problems.slice(0, 3), missed: [...missed] },
    commandOf(injections, SEED),
  ).toEqual({
    problems: 0,
    first: [],
    missed: [],
  });
});

test.each(nightlyOnly(3))(
  "%i random failures, anywhere in a cluster, give its clients no wrong answer",
  { timeout: 300_000 },
  async (failures) => {
    const cells = cellsOf({}).filter(({ role }) => role !== "single");
    const [batch = []] = batchesOf(drawInjections(cells, SEED));
    const done: Injection[] = [];
    let fired = 0;
    const problems = await runBatch(batch, {
      seed: SEED,
      isOver: () => fired >= failures,
      onOutcome: (injection, { happened }) => {
        done.push(injection);
        if (happened > 0) fired += 1;
      },
    });
    const command = commandOf(batch.slice(0, done.length + (problems.length > 0 ? 1 : 0)), SEED);
    process.stdout.write(`${fired} failures; run them again: ${command}\n`);
    expect({ problems: problems.length, first: problems.slice(0, 3), fired }, command).toEqual({
      problems: 0,
      first: [],
      fired: failures,
    });
  },
);
