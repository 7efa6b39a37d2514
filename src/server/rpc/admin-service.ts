/**
 * `tsoracle.admin.v1.MembershipAdmin`, for tools written for Rust tsoracle. The service is
 * read-only. It answers a request for a change with the `tsoracle` command to run instead.
 */

import { parseHostPort } from "../../lib/base/host-port.ts";
import { quoteForShell } from "../../lib/base/shell.ts";
import {
  ActivateFormatRequest,
  AddLearnerRequest,
  AdminErrorKind,
  CapabilityReport,
  ChangeResponse,
  ListMembersRequest,
  type MemberCapabilities,
  type MemberEntry,
  MemberRole,
  MembershipView,
  PromoteRequest,
  RemoveNodeRequest,
  ReportCapabilitiesRequest,
} from "../../lib/gen/tsoracle/admin/v1/admin.ts";
import type { UnaryMethod } from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import type { LogStatus } from "../../log-status.ts";
import { type Answer, failed, ok } from "../shared/answer.ts";
import { strictly } from "./request.ts";
import { immediate } from "./unary.ts";

const SERVICE = "/tsoracle.admin.v1.MembershipAdmin";
/** Rust tsoracle stores a format number in one byte. */
const FORMAT_MAX = 255;

/** The decoder for the requests of each method. */
export const adminRequests = {
  ListMembers: strictly(ListMembersRequest),
  AddLearner: strictly(AddLearnerRequest, { stringsName: "address" }),
  Promote: strictly(PromoteRequest),
  RemoveNode: strictly(RemoveNodeRequest),
  ActivateFormat: strictly(ActivateFormatRequest),
  ReportCapabilities: strictly(ReportCapabilitiesRequest),
};

/** @param read Returns this node's status, or `undefined` while the node is opening its data. */
export function adminMethods(read: () => LogStatus | undefined): readonly UnaryMethod[] {
  const withLog = <Response>(answer: (log: LogStatus) => Response): Answer<Response> => {
    const log = read();
    return log === undefined
      ? failed(Status.UNAVAILABLE, "this node is opening its data")
      : ok(answer(log));
  };
  return [
    immediate({
      path: `${SERVICE}/ListMembers`,
      request: adminRequests.ListMembers,
      response: MembershipView,
      answer: () =>
        withLog((log) => ({ members: log.members.map(toMemberEntry), ...toLeaderFields(log) })),
    }),
    immediate({
      path: `${SERVICE}/AddLearner`,
      request: adminRequests.AddLearner,
      response: ChangeResponse,
      answer: ({ id, raftAddr, serviceEndpoint }) =>
        withLog(({ members, application }) => {
          if (application !== undefined) {
            return unsupported(
              `the cluster gives a new node its id, ${id} or another: start it with the option join of startNode, and check it with`,
              "admin members",
            );
          }
          const join = `--join ${joinAddresses(members.map(({ address }) => address))}`;
          const listens = `--peer-listen ${sanitizeAddress(raftAddr)} --listen ${sanitizeAddress(serviceEndpoint)}`;
          return unsupported(
            `the cluster gives a new node its id, ${id} or another: start it with`,
            `serve paxos ${join} ${listens} --data-dir DIR`,
          );
        }),
    }),
    immediate({
      path: `${SERVICE}/Promote`,
      request: adminRequests.Promote,
      response: ChangeResponse,
      answer: ({ id }) =>
        withLog((log) => unsupported(ELSEWHERE, `admin promote ${id} ${formatEndpoints(log)}`)),
    }),
    immediate({
      path: `${SERVICE}/RemoveNode`,
      request: adminRequests.RemoveNode,
      response: ChangeResponse,
      answer: ({ id }) =>
        withLog((log) => unsupported(ELSEWHERE, `admin remove ${id} ${formatEndpoints(log)}`)),
    }),
    immediate({
      path: `${SERVICE}/ActivateFormat`,
      request: adminRequests.ActivateFormat,
      response: ChangeResponse,
      answer: ({ target }) =>
        target > FORMAT_MAX
          ? failed(
              Status.INVALID_ARGUMENT,
              `target ${target} does not fit in u8 (0..=${FORMAT_MAX})`,
            )
          : withLog((log) =>
              unsupported(
                `format ${target} is used as soon as every member reads it; who reads it is shown by`,
                `admin capabilities ${formatEndpoints(log)}`,
              ),
            ),
    }),
    immediate({
      path: `${SERVICE}/ReportCapabilities`,
      request: adminRequests.ReportCapabilities,
      response: CapabilityReport,
      answer: () =>
        withLog((log) => ({
          members: log.members.map((member) => toCapabilities(member, log)),
          ...toLeaderFields(log),
        })),
    }),
  ];
}

const ELSEWHERE = "this service changes no members: run";

function unsupported(why: string, command: string): ChangeResponse {
  return {
    ok: false,
    error: AdminErrorKind.ADMIN_ERROR_KIND_UNSUPPORTED,
    leaderAdminEndpoint: "",
    message: `${why} \`tsoracle ${command}\``,
  };
}

function formatEndpoints({ members }: LogStatus): string {
  return `--endpoints ${joinAddresses(members.flatMap(({ endpoint }) => endpoint ?? []))}`;
}

function joinAddresses(addresses: readonly string[]): string {
  return addresses.length === 0 ? "HOST:PORT,..." : quoteForShell(addresses.join(","));
}

/** Returns an untrusted address if it is safe to show in a command line, or else a placeholder. */
function sanitizeAddress(address: string): string {
  const isSafe = /^[\w.:[\]-]{1,261}$/.test(address);
  return isSafe && parseHostPort(address).status === "valid" ? quoteForShell(address) : "HOST:PORT";
}

function toLeaderFields({ leader }: LogStatus): {
  readonly hasLeader: boolean;
  readonly leader: bigint;
} {
  return { hasLeader: leader !== undefined, leader: BigInt(leader ?? 0) };
}

function toMemberEntry({ id, role, address, endpoint }: LogStatus["members"][number]): MemberEntry {
  return {
    id: BigInt(id),
    role: role === "voter" ? MemberRole.MEMBER_ROLE_VOTER : MemberRole.MEMBER_ROLE_LEARNER,
    raftAddr: address,
    serviceEndpoint: endpoint ?? "",
    adminEndpoint: "",
  };
}

/** Reports the formats that a member can read, as the member announced them to this node. */
function toCapabilities(
  member: LogStatus["members"][number],
  { node, peers, readings }: LogStatus,
): MemberCapabilities {
  const entry = toMemberEntry(member);
  const written = readings?.formats.common ?? 0;
  const reads = (min: number, max: number): MemberCapabilities => ({
    ...entry,
    reachable: true,
    minReadableVersion: min,
    maxReadableVersion: max,
    activeWriteVersion: written,
    unreachableDetail: "",
  });
  if (member.id === node && readings !== undefined) {
    return reads(readings.formats.min, readings.formats.max);
  }
  const peer = peers.find((each) => each.node === member.id);
  if (peer?.connected === true && peer.formats !== undefined) {
    return reads(Math.min(...peer.formats), Math.max(...peer.formats));
  }
  return {
    ...entry,
    reachable: false,
    minReadableVersion: 0,
    maxReadableVersion: 0,
    activeWriteVersion: 0,
    unreachableDetail: peer?.problem ?? `node ${node} has no connection to node ${member.id}`,
  };
}
