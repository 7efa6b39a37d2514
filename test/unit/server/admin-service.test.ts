/**
 * `tsoracle.admin.v1` on the wire. The field numbers and the messages in hex were written from the
 * protocol of tsoracle in Rust, not from our .proto file.
 */
import { fromBinary } from "@bufbuild/protobuf";
import { FieldDescriptorProto_Type, FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";
import { PROTO_FILES } from "../../../src/lib/gen/descriptors.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import type { LogStatus } from "../../../src/log-status.ts";
import { adminMethods } from "../../../src/server/rpc/admin-service.ts";
import { logStatus, peerStatus } from "../../support/readings.ts";
import { type CallAnswer, callMethod } from "../../support/wire/fake-call.ts";

const MESSAGES = {
  ListMembersRequest: "",
  MemberEntry:
    "id=1 uint64, role=2 MemberRole, raft_addr=3 string, service_endpoint=4 string, admin_endpoint=5 string",
  MembershipView: "members=1 repeated MemberEntry, has_leader=2 bool, leader=3 uint64",
  AddLearnerRequest:
    "id=1 uint64, raft_addr=2 string, service_endpoint=3 string, admin_endpoint=4 string",
  PromoteRequest: "id=1 uint64",
  RemoveNodeRequest: "id=1 uint64",
  ActivateFormatRequest: "target=1 uint32",
  ChangeResponse:
    "ok=1 bool, error=2 AdminErrorKind, leader_admin_endpoint=3 string, message=4 string",
  ReportCapabilitiesRequest: "",
  MemberCapabilities:
    "id=1 uint64, role=2 MemberRole, raft_addr=3 string, service_endpoint=4 string, admin_endpoint=5 string, reachable=6 bool, min_readable_version=7 uint32, max_readable_version=8 uint32, active_write_version=9 uint32, unreachable_detail=10 string",
  CapabilityReport: "members=1 repeated MemberCapabilities, has_leader=2 bool, leader=3 uint64",
};
const ENUMS = {
  MemberRole: "UNSPECIFIED=0, VOTER=1, LEARNER=2",
  AdminErrorKind:
    "UNSPECIFIED=0, NOT_LEADER=1, UNSUPPORTED=2, NOT_MEMBER=3, NOT_CAUGHT_UP=4, WOULD_LOSE_QUORUM=5, TIMEOUT=6, DRIVER=7, MEMBERS_BELOW_TARGET=8, TARGET_OUT_OF_RANGE=9, MEMBERSHIP_CHANGED=10",
};
const METHODS = {
  ListMembers: "ListMembersRequest, MembershipView",
  AddLearner: "AddLearnerRequest, ChangeResponse",
  Promote: "PromoteRequest, ChangeResponse",
  RemoveNode: "RemoveNodeRequest, ChangeResponse",
  ActivateFormat: "ActivateFormatRequest, ChangeResponse",
  ReportCapabilities: "ReportCapabilitiesRequest, CapabilityReport",
};

/** Two members: node 1, which is asked and leads, and node 2. */
const PAIR = logStatus({
  members: [
    { id: 1, role: "voter", address: "a:1", endpoint: "b:2" },
    { id: 2, role: "learner", address: "a:3", endpoint: undefined },
  ],
  peers: [peerStatus(2, { formats: [1, 3] })],
  readings: {
    ...({} as NonNullable<LogStatus["readings"]>),
    formats: { min: 1, max: 2, common: 1 },
  },
});

/** @param request in hex */
function call(name: string, request = "", log: LogStatus | undefined = PAIR): Promise<CallAnswer> {
  return callMethod(
    adminMethods(() => log),
    name,
    Buffer.from(request, "hex"),
  );
}

async function hexOf(name: string, log?: LogStatus): Promise<string> {
  const { message = new Uint8Array() } = await call(name, "", log);
  return Buffer.from(message).toString("hex");
}

/** The text of a ChangeResponse with nothing but the error UNSUPPORTED and a message. */
async function refusalOf(name: string, request: string, log?: LogStatus): Promise<string> {
  const { message = new Uint8Array() } = await call(name, request, log);
  const [errorTag, error, messageTag, low = 0, high = 0] = message;
  const isLong = low > 0x7f;
  const text = message.subarray(isLong ? 5 : 4);
  expect([errorTag, error, messageTag]).toEqual([0x10, 2, 0x22]);
  expect(isLong ? (low & 0x7f) + 128 * high : low).toBe(text.length);
  return new TextDecoder().decode(text);
}

test("every name and number is that of tsoracle in Rust", () => {
  const { descriptor = "" } = PROTO_FILES.find(({ name }) => name.includes("admin")) ?? {};
  const file = fromBinary(FileDescriptorProtoSchema, Buffer.from(descriptor, "base64"));
  const last = (name: string): string => name.split(".").at(-1) ?? "";
  const messages = file.messageType.map(({ name, field }) => [
    name,
    field
      .map(({ name, number, type, typeName, label }) => {
        const scalar = FieldDescriptorProto_Type[type].toLowerCase();
        return `${name}=${number} ${label === 3 ? "repeated " : ""}${last(typeName) || scalar}`;
      })
      .join(", "),
  ]);
  expect(Object.fromEntries(messages)).toEqual(MESSAGES);
  const enums = file.enumType.map(({ name, value }) => {
    const prefix = `${name.replace(/(?<=[a-z])(?=[A-Z])/g, "_").toUpperCase()}_`;
    return [
      name,
      value.map((each) => `${each.name.replace(prefix, "")}=${each.number}`).join(", "),
    ];
  });
  expect(Object.fromEntries(enums)).toEqual(ENUMS);
  const methods = file.service.flatMap(({ method }) =>
    method.map(({ name, inputType, outputType }) => [
      name,
      `${last(inputType)}, ${last(outputType)}`,
    ]),
  );
  expect(Object.fromEntries(methods)).toEqual(METHODS);
  expect(adminMethods(() => PAIR).map(({ path }) => path)).toEqual(
    Object.keys(METHODS).map((name) => `/tsoracle.admin.v1.MembershipAdmin/${name}`),
  );
});

test("ListMembers: ids, roles, addresses and the leader", async () => {
  const members = "0a0e080110011a03613a312203623a32" + "0a09080210021a03613a33";
  expect(await hexOf("ListMembers")).toBe(`${members}10011801`);
  expect(await hexOf("ListMembers", { ...PAIR, leader: undefined })).toBe(members);
  expect(await hexOf("ListMembers", { ...PAIR, members: [], leader: undefined })).toBe("");
});

test("ReportCapabilities: what each member reads and a leader writes, or why that is not known", async () => {
  const leads = "10011801";
  const first = "0a16080110011a03613a312203623a32" + "3001380140024801";
  expect(await hexOf("ReportCapabilities")).toBe(
    `${first}0a11080210021a03613a33${"3001380140034801"}${leads}`,
  );
  const lost = async (changes: Partial<LogStatus["peers"][number]>): Promise<string> => {
    const peers = [peerStatus(2, { formats: [1, 3], ...changes })];
    const hex = await hexOf("ReportCapabilities", { ...PAIR, peers });
    const [, length = "", detail = ""] =
      /^0a(..)080210021a03613a3352..(.*)10011801$/.exec(hex.slice(first.length)) ?? [];
    expect(Number.parseInt(length, 16)).toBe(11 + detail.length / 2);
    return Buffer.from(detail, "hex").toString();
  };
  expect(await lost({ connected: false, problem: "refused" })).toBe("refused");
  expect(await lost({ connected: false })).toBe("node 1 has no connection to node 2");
  expect(await lost({ formats: undefined })).toBe("node 1 has no connection to node 2");
});

test("a change is refused, and the response names the command that makes it", async () => {
  expect(await refusalOf("Promote", "0804")).toBe(
    "this service changes no members: run `tsoracle admin promote 4 --endpoints b:2`",
  );
  expect(await refusalOf("RemoveNode", "08ffffffffffffffffff01")).toBe(
    "this service changes no members: run `tsoracle admin remove 18446744073709551615 --endpoints b:2`",
  );
  const joins =
    "the cluster gives a new node its id, 4 or another: start it with `tsoracle serve paxos --join a:1,a:3";
  expect(await refusalOf("AddLearner", "0804" + "1a03623a36" + "1203613a35" + "2203633a37")).toBe(
    `${joins} --peer-listen a:5 --listen b:6 --data-dir DIR\``,
  );
  const quotes = "1203603a35"; // `:5
  expect(await refusalOf("AddLearner", `0804${quotes}`)).toBe(
    `${joins} --peer-listen HOST:PORT --listen HOST:PORT --data-dir DIR\``,
  );
  expect(await refusalOf("ActivateFormat", "08ff01")).toBe(
    "format 255 is used as soon as every member reads it; who reads it is shown by `tsoracle admin capabilities --endpoints b:2`",
  );
  expect(await refusalOf("Promote", "", { ...PAIR, members: [] })).toContain(
    "promote 0 --endpoints HOST:PORT,...`",
  );
});

test("a request that cannot be answered gets a status with the reason", async () => {
  expect(await call("ActivateFormat", "088002")).toMatchObject({
    code: Status.INVALID_ARGUMENT,
    details: "target 256 does not fit in u8 (0..=255)",
  });
  expect(await call("AddLearner", "1201ff")).toMatchObject({
    code: Status.INVALID_ARGUMENT,
    details: "invalid address",
  });
  expect(await call("Promote", "08")).toMatchObject({ code: Status.INVALID_ARGUMENT });
  const opening = adminMethods(() => undefined);
  expect(await callMethod(opening, "ListMembers", new Uint8Array())).toMatchObject({
    code: Status.UNAVAILABLE,
    details: "this node is opening its data",
  });
});
