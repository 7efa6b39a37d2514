/** The output of `tsoracle admin members` and `tsoracle admin capabilities`. */

import { counted } from "../../lib/platform/format.ts";
import { formatColumns } from "../io/columns.ts";
import { print } from "../io/print.ts";
import { formatMachines } from "../status/machines.ts";
import { type AdminFlags, awaitView, createAdminCluster } from "./cluster.ts";
import { type ClusterView, isLeadersView, type MemberView } from "./cluster-view.ts";

export async function showMembers(flags: AdminFlags): Promise<void> {
  const { seenBy, clusterId, members } = await readView(flags);
  const rows = members.map((member) => [
    member.leads ? "*" : "",
    `${member.id}`,
    member.isVoter ? "voter" : "learner",
    member.address,
    member.endpoint ?? "-",
    describeState(member),
  ]);
  await print(flags, { clusterId, seenBy, members }, [
    ...formatColumns(["", "NODE", "ROLE", "PEERS", "CLIENTS", `SEEN BY NODE ${seenBy}`], rows),
    ...suggestReplacements(members),
  ]);
}

export async function showCapabilities(flags: AdminFlags): Promise<void> {
  const { members, seenBy, application } = await readView(flags);
  const common = findCommonFormat(members);
  const rows = members.map(({ id, formats, problem }) =>
    formats === undefined
      ? [`${id}`, problem ?? "not reported yet"]
      : [`${id}`, formats.join(", "), ""],
  );
  await print(flags, { seenBy, members, common, ...application }, [
    ...formatColumns(["NODE", "READS FORMATS", ""], rows),
    common === undefined
      ? "a member has not reported its formats, so only format 1 is written"
      : `every member reads format ${common}, so new entries may use it`,
    ...formatMachines(application === undefined ? [] : [{ node: seenBy, ...application }]),
  ]);
}

async function readView(flags: AdminFlags): Promise<ClusterView> {
  const cluster = createAdminCluster(flags);
  const view = await awaitView(cluster);
  if (!isLeadersView(view)) {
    cluster.report(
      `the leader could not be reached: the view of node ${view.seenBy} may be out of date`,
    );
  }
  return view;
}

/** Returns the highest format that all members read, or `undefined` if one has not reported any. */
function findCommonFormat(members: ClusterView["members"]): number | undefined {
  const [first = [], ...others] = members.map(({ formats }) => formats ?? []);
  const common = first.filter((format) => others.every((formats) => formats.includes(format)));
  return common.length === 0 ? undefined : Math.max(...common);
}

function describeState({ isConnected, problem, lag, leads }: MemberView): string {
  if (leads) return "leads";
  if (!isConnected) return `not connected${problem === undefined ? "" : `: ${problem}`}`;
  if (lag === undefined) return "connected";
  return lag === 0 ? "has the whole log" : `lacks ${counted(lag, "entry", "entries")}`;
}

/**
 * Suggests `admin replace` for a learner that has the address of a disconnected member, which
 * usually means that the member's disk was replaced.
 */
function suggestReplacements(members: ClusterView["members"]): readonly string[] {
  return members.flatMap(({ id, address, isVoter }) => {
    const lost = members.find(
      (each) => each.id !== id && each.address === address && !each.isConnected,
    );
    return isVoter || lost === undefined
      ? []
      : [`If the disk of node ${lost.id} is lost: tsoracle admin replace ${lost.id} ${id}`];
  });
}
