/** Derives the status of a consumer from the replicated state, so that every node can report it. */
import { counted, formatElapsed } from "../../format.ts";
import type { Progress } from "../../machine/built-ins/cursors.ts";
import {
  findHead,
  hasCursor,
  itemCodec,
  measureFeed,
  parseCursor,
  readItem,
} from "../../machine/feed.ts";
import type { MachineState } from "../../machine/state.ts";
import { FEED_TABLE } from "../../machine/tables/catalog.ts";
import { CONSUMER_LIMITS } from "../../server/rpc/machine-diagnosis.ts";
import type { LogConsumerStatus } from "../../server/shared/log-status.ts";

/** The state of a consumer, according to its stored cursor. */
export interface ConsumerStatus extends LogConsumerStatus {}

export function measureConsumer(
  name: string,
  { cursor, error }: Progress,
  { tables, catalog }: Readonly<MachineState>,
  nowMs: number,
): ConsumerStatus {
  const idle = { name, cursor, error, lag: 0, lagMs: 0, retentionUsed: 0, isLost: false };
  const after = parseCursor(cursor);
  const rows = tables.get(FEED_TABLE);
  if (after === undefined) return idle;
  if (rows === undefined || catalog.feed === undefined) return { ...idle, isLost: true };
  const lag = Math.max(0, findHead(rows).position - after.position);
  if (!hasCursor(rows, after)) return { ...idle, lag, retentionUsed: 1, isLost: true };
  let next = readItem(rows, after);
  if (next === undefined) return idle;
  // Adding up the sizes of the pending changes would take too long for a status.
  const retentionUsed = (lag / (rows.size - 1)) * (measureFeed(rows) / catalog.feed.retentionBytes);
  for (; next !== undefined; next = readItem(rows, next.cursor)) {
    const item = itemCodec.decode(next.bytes);
    if (item.type === "migration") continue;
    return { ...idle, lag, retentionUsed, lagMs: Math.max(0, Math.floor(nowMs - item.nowMs)) };
  }
  return { ...idle, lag, retentionUsed };
}

export function listProblems(machine: string, status: ConsumerStatus): readonly string[] {
  const { name, cursor, error, lag, lagMs, retentionUsed, isLost } = status;
  const subject = `consumer ${name} of machine ${machine}`;
  const removal = `If no node runs it any more, call node.removeConsumer("${machine}", "${name}")`;
  const problems = error === undefined ? [] : [`${subject} cannot continue: ${error}`];
  if (isLost) {
    problems.push(
      `${subject} has stopped, because the feed no longer has the changes after its cursor. Give it a rebuild option, or skip those changes with acceptLoss: "${cursor}". ${removal}`,
    );
  } else if (lagMs >= CONSUMER_LIMITS.lagMs || retentionUsed >= CONSUMER_LIMITS.retentionUsed) {
    problems.push(
      `${subject} is ${counted(lag, "change")} and ${formatElapsed(lagMs)} behind, which is about ${Math.floor(100 * retentionUsed)} % of the feed's retention. At 100 %, it loses its cursor. Check its handler, or raise retentionBytes. ${removal}`,
    );
  }
  return problems;
}
