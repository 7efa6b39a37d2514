/**
 * Every place at which a test can make the real code fail. The table in `docs/reference/failpoints.md` is
 * generated from this one: run `npx tsx scripts/failpoint-table.ts` after a change.
 */

/**
 * `kill`: the process dies at once. `throw`: an unexpected error. `error`: a system error such as
 * ENOSPC. `stall`: the code waits here until it is released. `delay`: it waits for a given time; at
 * a synchronous site this blocks the whole process. `drop`: the next step is skipped, and the code
 * continues as if it had been taken.
 */
export type FailpointAction = "kill" | "throw" | "error" | "stall" | "delay" | "drop";

export interface FailpointSite {
  /** What has happened when the code reaches this site, and what has not. */
  readonly moment: string;
  readonly actions: readonly FailpointAction[];
}

/** Asynchronous code whose caller handles a failure. */
const ASYNC = ["kill", "throw", "error", "stall", "delay"] as const;
/** Asynchronous code that cannot fail here, only take time. */
const ASYNC_INFALLIBLE = ["kill", "stall", "delay"] as const;
/** Synchronous code. */
const SYNC = ["kill", "delay"] as const;
/** Synchronous code whose next step can be skipped. */
const SYNC_SKIPPABLE = ["kill", "delay", "drop"] as const;

const at = (moment: string, actions: readonly FailpointAction[]): FailpointSite => ({
  moment,
  actions,
});

export const FAILPOINT_SITES = {
  "journal/before-write": at(
    "A frame is about to be written and flushed; none of it is on disk.",
    ASYNC,
  ),
  "journal/after-write": at(
    "A frame has been written and flushed, but the journal's write has not returned.",
    ASYNC,
  ),
  "journal/before-roll": at(
    "A segment is full, and the file of the next segment does not have its final name.",
    ASYNC,
  ),
  "journal/after-roll": at(
    "The next segment and its first frame are durable, but the journal's write has not returned.",
    ASYNC,
  ),

  "forming/before-write": at(
    "A node is about to write its pledge to a cluster, or the record that the cluster has formed.",
    ASYNC,
  ),
  "forming/after-write": at(
    "The pledge, or that record, is durable; no message about it has been sent to the other nodes.",
    ASYNC,
  ),

  "move/built": at(
    "With `--move-from`: the new directory has all data, but no node can start on it; the old one can still serve.",
    ASYNC,
  ),
  "move/sealed": at(
    "With `--move-from`: the old directory cannot serve any more, and the new one not yet.",
    ASYNC,
  ),
  "move/completed": at(
    "With `--move-from`: a node can start on the new directory, and has not done so.",
    ASYNC,
  ),

  "takeover/kept": at(
    "`serve file` on a directory of the original tsoracle: its `state` has a second name; the original can still serve.",
    ASYNC,
  ),
  "takeover/sealed": at("The original refuses the directory, which has no journal yet.", ASYNC),
  "takeover/written": at(
    "The journal has all data of the original, and no server has opened it.",
    ASYNC,
  ),

  "log/before-write": at(
    "The promises and entries of one turn are about to be written, with any storage engine.",
    ASYNC,
  ),
  "log/after-write": at(
    "Promises and entries are durable; no reply that depends on them has been sent.",
    ASYNC,
  ),
  "log/before-prepare": at("A candidate is about to send a prepare to a node.", SYNC_SKIPPABLE),
  "log/before-promise": at(
    "A durable promise is about to be sent to the candidate.",
    SYNC_SKIPPABLE,
  ),
  "log/before-accept": at("The leader is about to send entries to a follower.", SYNC_SKIPPABLE),
  "log/before-accepted": at(
    "Entries are durable at a follower, which is about to acknowledge them.",
    SYNC_SKIPPABLE,
  ),
  "log/before-decide": at(
    "The leader has decided entries, and is about to send that to a follower.",
    SYNC_SKIPPABLE,
  ),
  "log/after-sends": at(
    "All messages of a turn have been sent; its own write has not begun.",
    SYNC,
  ),
  "log/before-apply": at("Entries are decided, but not applied on this node.", SYNC),
  "log/after-apply": at(
    "Entries are applied; the callers that proposed them have no result yet.",
    SYNC,
  ),

  "snapshot/captured": at("A snapshot has been written to a file without its final name.", ASYNC),
  "snapshot/written": at("The snapshot is durable; the log has not been compacted.", ASYNC),
  "snapshot/serving": at("A chunk of a snapshot is about to be read for a follower.", ASYNC),
  "snapshot/storing": at(
    "A follower is about to write a chunk of a snapshot that it pulls.",
    ASYNC,
  ),
  "snapshot/whole": at(
    "The follower has the whole snapshot on disk; its state machine has not read it.",
    ASYNC,
  ),
  "snapshot/staged": at(
    "The new state is complete beside the old one; the log still begins before the snapshot.",
    ASYNC,
  ),
  "snapshot/installed": at("The state machine has switched to the snapshot's state.", SYNC),

  "server/elected": at("The log reports that this node leads; the server has not reacted.", SYNC),
  "server/before-take-over": at(
    "The command that raises the fence is about to be proposed.",
    ASYNC_INFALLIBLE,
  ),
  "server/after-take-over": at(
    "The take-over has been applied; there is no timestamp window yet.",
    ASYNC_INFALLIBLE,
  ),
  "server/window-seeded": at(
    "The result of the take-over has set the first window; the server does not serve yet.",
    SYNC,
  ),
  "server/serving": at("The server has announced that it serves.", SYNC),
  "server/deposed": at(
    "The log reports that this node no longer leads; the window is still open.",
    SYNC,
  ),
  "server/window-closed": at(
    "The window is closed; the server has not announced that it stopped serving.",
    SYNC,
  ),
  "server/not-serving": at("The server has announced that it does not serve.", SYNC),
  "server/request": at("A request has arrived, but has not been decoded.", SYNC_SKIPPABLE),
  "server/before-confirm": at(
    "The server is about to ask the log whether this node still leads under its epoch.",
    ASYNC_INFALLIBLE,
  ),
  "server/after-confirm": at(
    "The log has confirmed or denied that this node still leads; nothing has been granted.",
    ASYNC_INFALLIBLE,
  ),
  "server/before-extension": at(
    "The command that extends the window is about to be proposed.",
    ASYNC_INFALLIBLE,
  ),
  "server/after-extension": at(
    "The extension has been applied or has failed; the window in memory has not changed.",
    ASYNC_INFALLIBLE,
  ),
  "server/before-sequence": at(
    "Several requests for blocks have become one command, which is about to be proposed.",
    ASYNC_INFALLIBLE,
  ),
  "server/after-sequence": at(
    "The blocks are granted; no reply has been sent to their callers.",
    ASYNC_INFALLIBLE,
  ),
  "server/before-answer": at(
    "A call has succeeded, and its reply is about to be sent.",
    SYNC_SKIPPABLE,
  ),
  "server/before-refusal": at(
    "A call has failed, and its error is about to be sent.",
    SYNC_SKIPPABLE,
  ),

  "handover/before": at(
    "A node was asked to stop, and has not offered its leadership to another.",
    ASYNC,
  ),
  "handover/after": at(
    "Another node leads, or none could take over; calls in progress have not ended.",
    ASYNC,
  ),

  "peers/opened": at(
    "A connection to a peer works. If dropped, it is closed again.",
    SYNC_SKIPPABLE,
  ),
  "peers/replaced": at(
    "A peer has opened a newer connection, and the older one is about to be closed.",
    SYNC,
  ),
  "peers/lost": at("A peer's process has died, and the log is about to learn it.", SYNC_SKIPPABLE),

  "client/opened": at(
    "A client's connection to a node works. If dropped, it is closed again.",
    SYNC_SKIPPABLE,
  ),
  "client/lost": at(
    "A client's connection has closed or failed, and is about to be replaced.",
    SYNC,
  ),
  "client/before-send": at(
    "The client is about to send a request. If dropped, it never leaves.",
    SYNC_SKIPPABLE,
  ),
  "client/after-send": at("The request has been handed to the connection.", SYNC),
  "client/before-delivery": at(
    "The caller is about to get the outcome of a request. If dropped, the reply counts as lost.",
    SYNC_SKIPPABLE,
  ),
} as const satisfies Readonly<Record<string, FailpointSite>>;

export type FailpointName = keyof typeof FAILPOINT_SITES;
