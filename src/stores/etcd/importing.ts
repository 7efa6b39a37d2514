/**
 * Imports the state of another oracle as a server's reign would write it: fence first, then commits
 * in one chain. Meanwhile its key keeps servers from leading. An import of several commits that is
 * cut off leaves the key behind, since no server may serve with a part of the state.
 */
import { randomUUID } from "node:crypto";
import { epoch, leadershipAfterLoss } from "../../base/epoch.ts";
import { messageOf, OracleError } from "../../base/errors.ts";
import { importChanges } from "../../oracle/rules/import.ts";
import { type OracleChange, OracleTables } from "../../oracle/rules/state.ts";
import { Chain } from "./chain.ts";
import { readState } from "./contents.ts";
import type { Reign } from "./election.ts";
import { EtcdError } from "./failures.ts";
import { encodeItem, fenceCodec, type Keys, type Leader, leaderCodec, SET_BACK } from "./keys.ts";
import type { Members } from "./members.ts";
import { get, lastWrittenAt, put, readBy, remove, transaction } from "./transactions.ts";
import { METHODS } from "./wire.ts";

/** Bytes of one commit: etcd takes 1.5 MiB. */
const COMMIT_BYTES = 1_000_000;
/** Changes of one commit: etcd needs some 100 ms for them, and its other users wait. */
const COMMIT_CHANGES = 4_000;
/** For the key and the frame of each change. */
const OVERHEAD_BYTES = 64;

/** For as long servers wait where an import is cut off before it has written anything, seconds. */
const LEASE_SECONDS = 60n;
const ASK_MS = 10_000;

interface Place {
  readonly members: Members;
  readonly keys: Keys;
}

interface Held extends Reign {
  readonly leader: Leader;
  readonly lease: bigint;
}

/**
 * @param file identifies what is imported: after an import that was cut off, only the same may
 * follow
 * @param restoredAtMs for a backup, the wall clock: epochs continue above those that were lost
 * @returns the changes made; none if etcd had all of it already.
 * @throws OracleError TSO_LOCKED while a server serves; TSO_INVALID_ARGUMENT where the two states
 * contradict each other (`importChanges`); TSO_FENCED where another import has begun meanwhile
 */
export async function importInto(
  place: Place,
  imported: OracleTables,
  file: string,
  restoredAtMs?: number,
): Promise<readonly OracleChange[]> {
  const held = await hold(place, file, restoredAtMs);
  let isPartial = held.lease === 0n;
  try {
    const chain = new Chain(place.members, place.keys);
    const current = await openState(place, chain, held);
    // here epochs are the numbers of reigns, which go on
    const changes = importChanges(current, imported).filter(({ type }) => type !== "fence");
    const commits = commitsOf(changes, current);
    if (commits.length > 1 && !isPartial) {
      await keep(place, held);
      isPartial = true;
    }
    for (const commit of commits) {
      const committed = await chain.commit(commit, held);
      if (committed === "fenced")
        throw new OracleError("TSO_FENCED", "another import, or a server, has begun meanwhile");
      if (committed !== "committed") throw new Error(committed.notApplied);
    }
    await release(place, held);
    return changes;
  } catch (error) {
    if (isPartial)
      throw new Error(
        `${messageOf(error)}. A part may be imported, and no server serves before all is: repeat the import`,
        { cause: error },
      );
    await release(place, held).catch(() => undefined); // its lease ends by itself
    throw error;
  }
}

/** Takes the leader's key and raises the fence. */
async function hold(
  { members, keys }: Place,
  file: string,
  restoredAtMs: number | undefined,
): Promise<Held> {
  const read = await members.ask(
    METHODS.txn,
    transaction([], [get(keys.leader), get(keys.fence)], []),
    { timeoutMs: ASK_MS },
  );
  const [leaderFound, fenceFound] = [readBy(read, 0), readBy(read, 1)];
  const before = leaderFound && leaderCodec.decode(leaderFound.value);
  if (before !== undefined) checkMayFollow(before, file, keys);
  // the key of an import that was cut off stays until all is imported
  const isRepeated = leaderFound?.lease === 0n;
  const lease = isRepeated
    ? 0n
    : (await members.ask(METHODS.leaseGrant, { ttl: LEASE_SECONDS }, { timeoutMs: ASK_MS })).id;
  const last = fenceFound === undefined ? 0n : fenceCodec.decode(fenceFound.value).reign;
  const reign =
    restoredAtMs === undefined
      ? last + 1n
      : BigInt(leadershipAfterLoss(Number(last), restoredAtMs));
  const leader = { reign, instance: `${file} ${randomUUID()}`, endpoint: "" };
  const { instance } = leader;
  await members
    .call(
      METHODS.txn,
      transaction(
        [
          lastWrittenAt(keys.leader, leaderFound?.modRevision ?? 0n),
          lastWrittenAt(keys.fence, fenceFound?.modRevision ?? 0n),
        ],
        [
          put(keys.leader, leaderCodec.encode(leader), lease),
          put(keys.fence, fenceCodec.encode({ reign, instance })),
        ],
        [],
      ),
      { timeoutMs: ASK_MS },
    )
    .catch((error: unknown) => {
      // otherwise the answer may be lost: the fence tells
      if (!(error instanceof EtcdError) || error.fate === "refused") throw error;
    });
  const after = await members.ask(METHODS.txn, transaction([], [get(keys.fence)], []), {
    timeoutMs: ASK_MS,
  });
  const fence = readBy(after, 0);
  if (fence === undefined || fenceCodec.decode(fence.value).instance !== instance)
    throw new OracleError("TSO_LOCKED", "a server, or another import, has begun at the same time");
  return { epoch: epoch(reign), fence: fence.modRevision, leader, lease };
}

function checkMayFollow({ endpoint, instance }: Leader, file: string, keys: Keys): void {
  if (endpoint !== "")
    throw new OracleError(
      "TSO_LOCKED",
      `the server at ${endpoint} serves from ${keys.all}: stop all servers that use it first, those that wait, too`,
    );
  if (instance.startsWith(SET_BACK)) return; // what was lost may be imported
  if (!instance.startsWith(`${file} `))
    throw new OracleError(
      "TSO_LOCKED",
      `the import of another file is under way, or was cut off: repeat that one first. To give it up, which may repeat numbers of that file: etcdctl del ${keys.leader}`,
    );
}

async function openState(
  { members, keys }: Place,
  chain: Chain,
  reign: Reign,
): Promise<OracleTables> {
  const begun = await chain.begin(reign);
  const tables = new OracleTables();
  for (const change of await readState(members, keys, begun)) tables.change(change);
  return tables;
}

/**
 * Splits the changes so that the same import, made again after a part of it, does the rest. Leases
 * and sessions last by the clock on record, so they change in one commit with it. New claims come
 * after that: their age is by this clock, and a release that does not know claims refuses the state
 * once it has the settings for them. Claims that are here already are moved along with the clock,
 * and so before it: an import that is cut off may keep them for longer, but never forgets them
 * earlier.
 */
function commitsOf(
  changes: readonly OracleChange[],
  { claims }: OracleTables,
): readonly (readonly OracleChange[])[] {
  if (changes.length === 0) return [];
  const before: OracleChange[] = [];
  const together: OracleChange[] = [];
  const after: OracleChange[] = [];
  for (const change of changes) {
    if (change.type === "sequence") after.push(change);
    else if (change.type !== "claim") together.push(change);
    else (claims.claim(change.key, change.name) === undefined ? after : before).push(change);
  }
  const commits: OracleChange[][] = [];
  const room = { bytes: 0, changes: 0 };
  for (const unit of [...before.map(alone), fitting(together), ...after.map(alone)]) {
    const bytes = sizeOf(unit);
    if (room.bytes < bytes || room.changes < unit.length) {
      commits.push([]);
      room.bytes = COMMIT_BYTES;
      room.changes = COMMIT_CHANGES;
    }
    commits.at(-1)?.push(...unit);
    room.bytes -= bytes;
    room.changes -= unit.length;
  }
  return commits;
}

function alone(change: OracleChange): readonly OracleChange[] {
  return [change];
}

/**
 * What has to be in one commit. Sessions are left out if there are too many: their clients open
 * others.
 */
function fitting(changes: readonly OracleChange[]): readonly OracleChange[] {
  if (sizeOf(changes) <= COMMIT_BYTES) return changes;
  const needed = changes.filter(({ type }) => type !== "session" && type !== "session-answer");
  if (sizeOf(needed) <= COMMIT_BYTES) return needed;
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `${needed.length} leases need more than one transaction of etcd, which takes ${COMMIT_BYTES} bytes: export again when most of them have ended`,
  );
}

function sizeOf(changes: readonly OracleChange[]): number {
  return changes.reduce((sum, change) => sum + bytesOf(change), 0);
}

function bytesOf(change: OracleChange): number {
  const names =
    change.type === "sequence"
      ? change.key
      : change.type === "claim"
        ? change.key + change.name
        : "";
  return encodeItem(change).length + Buffer.byteLength(names) + OVERHEAD_BYTES;
}

/** From now on the key stays until the import is complete. */
async function keep({ members, keys }: Place, { leader, fence }: Held): Promise<void> {
  const answer = await members.ask(
    METHODS.txn,
    transaction(
      [lastWrittenAt(keys.fence, fence)],
      [put(keys.leader, leaderCodec.encode(leader))],
      [],
    ),
    { timeoutMs: ASK_MS },
  );
  if (!answer.succeeded)
    throw new OracleError("TSO_FENCED", "another import, or a server, has begun meanwhile");
}

/** Lets servers lead. */
async function release({ members, keys }: Place, { fence, lease }: Held): Promise<void> {
  const free = transaction([lastWrittenAt(keys.fence, fence)], [remove(keys.leader)], []);
  await members.ask(METHODS.txn, free, { timeoutMs: ASK_MS });
  if (lease !== 0n)
    await members
      .ask(METHODS.leaseRevoke, { id: lease }, { timeoutMs: ASK_MS })
      .catch(() => undefined);
}
