/** The log tests in which the leader changes because it is deposed, isolated or restarted. */
import assert from "node:assert/strict";
import { setImmediate as turn } from "node:timers/promises";
import { EPOCH_ZERO, type Epoch } from "../../lib/base/epoch.ts";
import type { Leadership } from "../../log.ts";
import { assertEqual } from "./assertions.ts";
import type { LogFixture, LogTest } from "./log-fixture.ts";

/**
 * Tests that interrupt a leader do so after 0, 1, 2 and up to 7 turns of the event loop, so that an
 * entry or a quorum round is interrupted at each of its stages.
 */
const TURNS_MAX = 8;

export const LEADER_CHANGE_TESTS: readonly LogTest[] = [
  ["raises the epoch with each change of leader", epochsRise, "depose"],
  [
    "appends no command that names an earlier epoch, even if the same node led with it",
    earlierEpochOfThisNode,
    "depose",
  ],
  [
    "reports that a node leads only after it has applied all earlier entries",
    leadsOnceApplied,
    "depose",
  ],
  [
    "reports a command as not applied only if no later leader applies it",
    deposedInFlight,
    "depose",
  ],
  ["gives a slow subscriber the newest leadership", newestWins, "depose"],
  [
    "does not mistake an entry of a later leader for its own proposal",
    supersededEntries,
    "isolate",
  ],
  [
    "confirms no epoch after another leader was elected, even if this node does not know",
    deposedLeaderIsNotConfirmed,
    "isolate",
  ],
  [
    "answers no confirmation with a quorum round that began before it",
    oldRoundConfirmsNothing,
    "isolate",
  ],
  [
    "has everything that was decided while a node was isolated after a barrier there",
    barrierAfterIsolation,
    "isolate",
  ],
  ["settles an aborted proposal that cannot be decided", abortsUndecided, "isolate"],
  ["brings a node up to date that was isolated for long", isolatedForLong, "isolate"],
  ["keeps every applied entry through a loss of power", lossOfPower, "restart"],
];

async function epochsRise(fixture: LogFixture): Promise<void> {
  for (let change = 0; change < 4; change++) {
    const { epoch } = await fixture.depose();
    const applied = await fixture.applied();
    assert.ok(
      applied.epoch >= epoch,
      `entry ${applied.slot} was appended after epoch ${epoch} had begun, so its epoch must not be lower, but it is ${applied.epoch}`,
    );
  }
}

/** Changes the leader until one node leads for the second time. */
async function earlierEpochOfThisNode(fixture: LogFixture): Promise<void> {
  const led = new Map<number, Epoch>();
  for (let leader = await fixture.leader(); ; leader = await fixture.depose()) {
    const { node, epoch } = leader;
    const earlier = led.get(node);
    led.set(node, epoch);
    if (earlier === undefined) continue;
    const now = `while node ${node} leads with epoch ${epoch}`;
    const outcome = await fixture.propose(node, { epoch: earlier }).settled;
    assertEqual(
      outcome.type,
      "not-applied",
      `outcome of a proposal for its earlier epoch ${earlier} ${now}`,
    );
    assertEqual(await fixture.log(node).confirm(earlier), false, `confirm(${earlier}) ${now}`);
    return;
  }
}

/**
 * Changes the leader while many entries are in flight. The check is in `RecordingMachine.apply` on
 * the new leader.
 */
async function leadsOnceApplied(fixture: LogFixture): Promise<void> {
  for (let change = 0; change < 6; change++) {
    const { node } = await fixture.leader();
    for (let count = 0; count < 50; count++) fixture.propose(node);
    for (let passed = 0; passed < change; passed++) await turn();
    await fixture.depose();
  }
}

/** Some proposals are interrupted when the leader has sent them but does not know their outcome. */
async function deposedInFlight(fixture: LogFixture): Promise<void> {
  for (let turns = 0; turns < TURNS_MAX; turns++) {
    await fixture.applied();
    const { node } = await fixture.leader();
    for (let count = 0; count < 3; count++) fixture.propose(node);
    for (let passed = 0; passed < turns; passed++) await turn();
    await fixture.depose();
  }
}

/** The subscriber reads its next event only after two more leaders were elected. */
async function newestWins(fixture: LogFixture): Promise<void> {
  const { node } = await fixture.leader();
  const slow = fixture.log(node).leadership()[Symbol.asyncIterator]();
  await slow.next();
  for (;;) {
    await fixture.depose();
    const { epoch } = await fixture.depose();
    await fixture.until(
      `node ${node} reports epoch ${epoch}`,
      () => (epochIn(fixture.leadershipAt(node)) ?? EPOCH_ZERO) >= epoch,
    );
    const received = epochIn((await slow.next()).value);
    // "No leader" may be current again, or may be a stale queued event. The next event shows which.
    if (received === undefined) continue;
    assert.ok(
      received >= epoch,
      `a subscriber must receive the newest leadership, but received epoch ${received} when node ${node} knew of epoch ${epoch}`,
    );
    await slow.return?.();
    return;
  }
}

function epochIn(leadership: Leadership | undefined): Epoch | undefined {
  if (leadership?.role === "leader") return leadership.epoch;
  return leadership?.role === "follower" ? leadership.leader?.epoch : undefined;
}

/**
 * An isolated leader appends entries to its own log. The next leader fills the same slots with
 * different entries.
 */
async function supersededEntries(fixture: LogFixture): Promise<void> {
  const { node, epoch } = await fixture.leader();
  await fixture.isolate(node);
  const lost = Array.from({ length: 10 }, () => fixture.propose(node, { epoch }));
  await fixture.leader(epoch);
  for (let count = 0; count < 20; count++) await fixture.applied();
  await fixture.rejoin(node);
  await fixture.agree();
  for (const { outcome } of lost) {
    assert.notEqual(
      outcome?.type,
      "applied",
      `node ${node} was isolated and could not get a proposal decided, but reported one as applied`,
    );
  }
}

async function deposedLeaderIsNotConfirmed(fixture: LogFixture): Promise<void> {
  const { node, epoch } = await fixture.leader();
  await fixture.isolate(node);
  const successor = await fixture.leader(epoch);
  const asked = fixture.log(node).confirm(epoch);
  const isConfirmed = await fixture.log(successor.node).confirm(successor.epoch);
  assert.ok(
    isConfirmed || (await fixture.leader()).epoch > successor.epoch,
    `confirm(${successor.epoch}) must be true while node ${successor.node} leads with that epoch, but it was false`,
  );
  await fixture.rejoin(node);
  assertNotConfirmed(await asked, epoch, successor.epoch);
}

/**
 * Tests a paused leader whose peers answered its quorum round and then followed another leader.
 * When it resumes, their responses prove nothing about a `confirm` that was called in between.
 */
async function oldRoundConfirmsNothing(fixture: LogFixture): Promise<void> {
  for (let turns = 0; turns < TURNS_MAX; turns++) {
    await fixture.applied();
    const { node, epoch } = await fixture.leader();
    const early = fixture.log(node).confirm(epoch);
    for (let passed = 0; passed < turns; passed++) await turn();
    await fixture.isolate(node);
    const successor = await fixture.leader(epoch);
    const late = fixture.log(node).confirm(epoch);
    await fixture.rejoin(node);
    await early; // R6. It was called before the change, so either result is correct.
    assertNotConfirmed(await late, epoch, successor.epoch);
  }
}

function assertNotConfirmed(isConfirmed: boolean, epoch: Epoch, later: Epoch): void {
  assertEqual(isConfirmed, false, `confirm(${epoch}), called after epoch ${later} had begun`);
}

async function barrierAfterIsolation(fixture: LogFixture): Promise<void> {
  for (const role of ["leader", "follower"]) {
    const leader = await fixture.leader();
    const node = role === "leader" ? leader.node : (fixture.others(leader.node)[0] ?? leader.node);
    await fixture.isolate(node);
    if (role === "leader") await fixture.leader(leader.epoch);
    const { slot } = await fixture.applied();
    const asked = fixture
      .log(node)
      .barrier()
      .then(
        () => fixture.machine(node).through,
        () => undefined, // `ReplicatedLog.barrier` rejects without a quorum.
      );
    await fixture.applied();
    await fixture.rejoin(node);
    const shown = (await asked) ?? slot;
    const rule = `entry ${slot} was decided before barrier() was called at the isolated ${role}, so that node must have applied it when the barrier resolves`;
    assert.ok(shown >= slot, `${rule}, but it had applied entries through ${shown}`);
    await fixture.barrier(node);
    const { through } = fixture.machine(node);
    assert.ok(through >= slot, `${rule}, but after it rejoined it had entries through ${through}`);
  }
}

async function abortsUndecided(fixture: LogFixture): Promise<void> {
  const { node, epoch } = await fixture.leader();
  await fixture.isolate(node);
  const controller = new AbortController();
  const proposal = fixture.propose(node, { signal: controller.signal });
  await fixture.leader(epoch);
  controller.abort();
  for (let count = 0; count < 3; count++) await fixture.applied();
  assert.notEqual(
    proposal.outcome,
    undefined,
    "a proposal must settle when its signal is aborted, but it had not after 3 more entries",
  );
  await fixture.rejoin(node);
}

/**
 * The isolation is so long that a log with compaction deletes the entries that the node missed. The
 * node must then be restored from a snapshot.
 */
async function isolatedForLong(fixture: LogFixture): Promise<void> {
  const { node } = await fixture.leader();
  const [isolated = node] = fixture.others(node);
  await fixture.applied();
  await fixture.isolate(isolated);
  for (let round = 0; round < 10; round++) {
    const leader = await fixture.leader();
    await Promise.all(Array.from({ length: 50 }, () => fixture.propose(leader.node).settled));
  }
  const { slot } = await fixture.applied();
  await fixture.rejoin(isolated);
  await fixture.barrier(isolated);
  const { through } = fixture.machine(isolated);
  assert.ok(
    through >= slot,
    `node ${isolated} must have applied entry ${slot} after it rejoined and its barrier resolved, but it had entries through ${through}`,
  );
}

async function lossOfPower(fixture: LogFixture): Promise<void> {
  for (let round = 0; round < 3; round++) {
    const { node } = await fixture.leader();
    for (let count = 0; count < 60; count++) await fixture.propose(node).settled;
    for (let count = 0; count < 10; count++) fixture.propose(node);
    await fixture.restart([...Array(fixture.size).keys()]);
    await fixture.agree();
  }
  const { node } = await fixture.leader();
  await fixture.restart([node]);
}
