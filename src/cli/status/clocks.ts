/** Compares the wall clocks of the nodes with each other. This machine's wall clock plays no part. */
import { formatCount } from "../../lib/platform/format.ts";
import { type Finding, note } from "../../server/findings/finding.ts";
import type { NodeResponse } from "../remote/leader-calls.ts";

/** Synchronised clocks differ by much less than this many ms. */
const DIFFERENCE_MS_MAX = 1_000;

/** The bounds of a node's wall clock minus the monotonic clock of this process, in ms. */
interface Offset {
  readonly name: string;
  readonly lowest: number;
  readonly highest: number;
}

/** Returns a note if the clock of this node is certainly behind that of another one. */
export function findClockProblems(
  response: NodeResponse,
  all: readonly NodeResponse[],
): readonly Finding[] {
  const own = findOffset(response);
  const [foremost] = all
    .flatMap((each) => findOffset(each) ?? [])
    .sort((a, b) => b.lowest - a.lowest);
  if (own === undefined || foremost === undefined) return [];
  const behindMs = foremost.lowest - own.highest;
  if (behindMs <= DIFFERENCE_MS_MAX) return [];
  return [
    note(
      "clocks-differ",
      `the clock is at least ${formatCount(Math.floor(behindMs / 1_000))} s behind that of ${foremost.name}`,
      "Either clock may be wrong, so check the time synchronisation of both machines. When the leader changes, timestamps can jump ahead, and an application's tx.now can step backwards.",
    ),
  ];
}

/** The node read its clock at some moment of the request, so a slow reply only widens the bounds. */
function findOffset(response: NodeResponse): Offset | undefined {
  if (response.type === "unreachable") return undefined;
  const { endpoint, status, timing } = response;
  if (status.wallClockMs === undefined || timing === undefined) return undefined;
  return {
    name: status.log === undefined ? endpoint : `node ${status.log.node}`,
    lowest: Number(status.wallClockMs) - timing.answeredAt,
    highest: Number(status.wallClockMs) - timing.askedAt,
  };
}
