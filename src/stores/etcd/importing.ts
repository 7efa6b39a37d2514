/**
 * Imports the state of another oracle in the same way as a leader writes: it raises the fence and
 * then writes a chain of commits. During the import it holds the leader key, which prevents servers
 * from leading. If an import that needs several commits is interrupted, the key remains, because no
 * server may serve a partial state.
 */
import { randomUUID } from "node:crypto";
import { epoch, leadershipAfterLoss } from "../../base/epoch.ts";
import { messageOf, OracleError } from "../../base/errors.ts";
import { importChanges } from "../../oracle/rules/import.ts";
import { type OracleChange, OracleTables } from "../../oracle/rules/state.ts";
import { encodeItem } from "../shared/items.ts";
import { Chain } from "./chain.ts";
import { readState } from "./contents.ts";
import type { HeldLeadership } from "./election.ts";
import { EtcdError } from "./failures.ts";
import { fenceCodec, type Keys, type Leader, leaderCodec, ROLLBACK_MARKER } from "./keys.ts";
import type { Members } from "./members.ts";
import { get, lastWrittenAt, put, readBy, remove, transaction } from "./transactions.ts";
import { METHODS } from "./wire.ts";

/** The maximum size of one commit, in bytes. etcd accepts requests of up to 1.5 MiB. */
const COMMIT_BYTES = 1_000_000;
/**
 * The maximum number of changes per commit. etcd needs about 100 ms for this many, and its other
 * clients wait during that time.
 */
const COMMIT_CHANGES = 4_000;
/** An allowance for the key and the framing of each change. */
const OVERHEAD_BYTES = 64;

/** How long servers wait if an import is interrupted before its first commit, in seconds. */
const LEASE_SECONDS = 60n;
const REQUEST_TIMEOUT_MS = 10_000;

interface Place {
  readonly members: Members;
  readonly keys: Keys;
}

interface Held extends HeldLeadership {
  readonly leader: Leader;
  readonly lease: bigint;
}

/**
 * @param file Identifies the imported data. After an interrupted import, only the same data may be
 * imported.
 * @param restoredAtMs The wall-clock time, if a backup is being restored. Epochs then continue
 * above those that were lost.
 * @returns The changes that were made, or an empty list if etcd already had all of the data.
 * @throws OracleError TSO_LOCKED if a server is running; TSO_INVALID_ARGUMENT if the two states
 * conflict (see `importChanges`); TSO_FENCED if another import started concurrently.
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
    // The imported fence is skipped, because on etcd epochs come from the election counter.
    const changes = importChanges(current, imported).filter(({ type }) => type !== "fence");
    const commits = splitIntoCommits(changes, current);
    if (commits.length > 1 && !isPartial) {
      await keep(place, held);
      isPartial = true;
    }
    for (const commit of commits) {
      const committed = await chain.commit(commit, held);
      if (committed === "fenced")
        throw new OracleError(
          "TSO_FENCED",
          "another import or a server started during this import",
        );
      if (committed !== "committed") throw new Error(committed.notApplied);
    }
    await release(place, held);
    return changes;
  } catch (error) {
    if (isPartial)
      throw new Error(
        `${messageOf(error)}. The import may be incomplete, and no server can lead until it is complete: repeat the import`,
        { cause: error },
      );
    await release(place, held).catch(() => undefined); // on failure, the lease expires
    throw error;
  }
}

/** Acquires the leader key and raises the fence. */
async function hold(
  { members, keys }: Place,
  file: string,
  restoredAtMs: number | undefined,
): Promise<Held> {
  const read = await members.callWithRetry(
    METHODS.txn,
    transaction([], [get(keys.leader), get(keys.fence)], []),
    { timeoutMs: REQUEST_TIMEOUT_MS },
  );
  const [leaderFound, fenceFound] = [readBy(read, 0), readBy(read, 1)];
  const before = leaderFound && leaderCodec.decode(leaderFound.value);
  if (before !== undefined) checkMayFollow(before, file, keys);
  // The key of an interrupted import remains until the import is complete.
  const isRepeated = leaderFound?.lease === 0n;
  const lease = isRepeated
    ? 0n
    : (
        await members.callWithRetry(
          METHODS.leaseGrant,
          { ttl: LEASE_SECONDS },
          { timeoutMs: REQUEST_TIMEOUT_MS },
        )
      ).id;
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
      { timeoutMs: REQUEST_TIMEOUT_MS },
    )
    .catch((error: unknown) => {
      // After any other error the write may have been applied, so the fence is read below.
      if (!(error instanceof EtcdError) || error.fate === "refused") throw error;
    });
  const after = await members.callWithRetry(METHODS.txn, transaction([], [get(keys.fence)], []), {
    timeoutMs: REQUEST_TIMEOUT_MS,
  });
  const fence = readBy(after, 0);
  if (fence === undefined || fenceCodec.decode(fence.value).instance !== instance)
    throw new OracleError("TSO_LOCKED", "a server or another import started at the same time");
  return { epoch: epoch(reign), fence: fence.modRevision, leader, lease };
}

function checkMayFollow({ endpoint, instance }: Leader, file: string, keys: Keys): void {
  if (endpoint !== "")
    throw new OracleError(
      "TSO_LOCKED",
      `the server at ${endpoint} is using ${keys.all}: first stop all servers that use this prefix, including standby servers`,
    );
  if (instance.startsWith(ROLLBACK_MARKER)) return; // the lost data may be imported
  if (!instance.startsWith(`${file} `))
    throw new OracleError(
      "TSO_LOCKED",
      `an import of another file is in progress or was interrupted: repeat that import first. To abandon it, at the risk of reissuing numbers from that file, run: etcdctl del ${keys.leader}`,
    );
}

async function openState(
  { members, keys }: Place,
  chain: Chain,
  leadership: HeldLeadership,
): Promise<OracleTables> {
  const begun = await chain.begin(leadership);
  const tables = new OracleTables();
  for (const change of await readState(members, keys, begun)) tables.change(change);
  return tables;
}

/**
 * Splits the changes into commits such that repeating an interrupted import completes it.
 *
 * - Leases and sessions expire by the stored clock, so they change in the same commit as the clock.
 * - New claims come after that commit. Their age is measured by the new clock, and a release
 *   without claims rejects the state as soon as it contains claim settings.
 * - Existing claims are shifted along with the clock, and come before that commit. An interrupted
 *   import may therefore retain them for longer, but never drops them early.
 */
function splitIntoCommits(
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
 * Returns the changes that must be committed atomically. Sessions are omitted if they do not fit,
 * and their clients then open new ones.
 */
function fitting(changes: readonly OracleChange[]): readonly OracleChange[] {
  if (sizeOf(changes) <= COMMIT_BYTES) return changes;
  const needed = changes.filter(({ type }) => type !== "session" && type !== "session-answer");
  if (sizeOf(needed) <= COMMIT_BYTES) return needed;
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `${needed.length} leases do not fit in one etcd transaction of ${COMMIT_BYTES} bytes: export again after most of them have expired`,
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

/** Detaches the leader key from its lease, so that it remains until the import is complete. */
async function keep({ members, keys }: Place, { leader, fence }: Held): Promise<void> {
  const answer = await members.callWithRetry(
    METHODS.txn,
    transaction(
      [lastWrittenAt(keys.fence, fence)],
      [put(keys.leader, leaderCodec.encode(leader))],
      [],
    ),
    { timeoutMs: REQUEST_TIMEOUT_MS },
  );
  if (!answer.succeeded)
    throw new OracleError("TSO_FENCED", "another import or a server started during this import");
}

/** Deletes the leader key, which allows servers to lead again. */
async function release({ members, keys }: Place, { fence, lease }: Held): Promise<void> {
  const free = transaction([lastWrittenAt(keys.fence, fence)], [remove(keys.leader)], []);
  await members.callWithRetry(METHODS.txn, free, { timeoutMs: REQUEST_TIMEOUT_MS });
  if (lease !== 0n)
    await members
      .callWithRetry(METHODS.leaseRevoke, { id: lease }, { timeoutMs: REQUEST_TIMEOUT_MS })
      .catch(() => undefined);
}
