/** Server reflection on connections without sockets. */
import { createFileRegistry, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema, FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";
import { createPrng } from "../../../src/lib/base/prng.ts";
import {
  ServerReflectionRequest,
  ServerReflectionResponse,
} from "../../../src/lib/gen/grpc/reflection/v1/reflection.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { HealthStates } from "../../../src/server/rpc/health.ts";
import { healthMethods } from "../../../src/server/rpc/health-service.ts";
import { nodeMethods } from "../../../src/server/rpc/node-service.ts";
import { Reflection } from "../../../src/server/rpc/reflection-service.ts";
import { tsoMethods } from "../../../src/server/rpc/tso-service.ts";
import { ManualTimers, startServing } from "../../support/oracle/serving.ts";
import { prefixed, ServerUnderTest, type StreamOutput } from "../../support/wire/grpc-wire.ts";
import { concatenate, frame, settings, uint32Bytes } from "../../support/wire/http2-wire.ts";
import { field } from "../../support/wire/raw-client.ts";

const PATH = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
const HEAD = [":status: 200", "content-type: application/grpc"];
const served = (): ServerUnderTest => new ServerUnderTest(new Reflection().methods);

/** The answers to requests, each of one field. */
function ask(
  requests: readonly Uint8Array[],
  { path = PATH, server = served() } = {},
): readonly ServerReflectionResponse[] {
  const said = server.call(
    { ":path": path },
    concatenate(requests.map((request) => prefixed(request))),
  );
  expect(said.slice(-2)).toEqual(["grpc-status: 0", "end"]);
  return answersIn(said);
}

function answersIn(said: StreamOutput): readonly ServerReflectionResponse[] {
  const data = said.flatMap((each) => (each.startsWith("data ") ? [each.slice(5)] : []));
  const answers: ServerReflectionResponse[] = [];
  for (let left = Buffer.from(data.join(""), "hex"); left.length > 0;) {
    const end = 5 + left.readUInt32BE(1);
    answers.push(ServerReflectionResponse.decode(left.subarray(5, end)));
    left = left.subarray(end);
  }
  return answers;
}

test("the methods that are described are those of the port, and each name finds its file", async () => {
  const { serving } = await startServing();
  const health = new HealthStates(() => ({ isReady: true, isServing: true }), new ManualTimers());
  const methods = [
    ...tsoMethods(serving),
    ...nodeMethods(serving, { version: "0", startedAtMs: 0 }),
    ...healthMethods(health),
    ...new Reflection().methods,
  ];
  const [listed] = ask([field(7, "")]);
  const names = listed?.listServicesResponse?.service.map(({ name }) => name) ?? [];
  const files = ask(names.map((name) => field(4, name))).map(
    ({ fileDescriptorResponse }) => fileDescriptorResponse?.fileDescriptorProto[0],
  );
  const file = files.map((bytes = Buffer.alloc(0)) => fromBinary(FileDescriptorProtoSchema, bytes));
  const registry = createFileRegistry({ $typeName: FileDescriptorSetSchema.typeName, file });
  const described = names.flatMap((name) =>
    (registry.getService(name)?.methods ?? []).map((method) => `/${name}/${method.name}`),
  );
  expect(described.toSorted()).toEqual(methods.map(({ path }) => path).toSorted());
  for (const symbol of [
    ...described.map((path) => path.slice(1).replace("/", ".")),
    "tsoracle.v1.GetTsRequest",
    "tsoracle.node.v1.StatusResponse.Role",
  ]) {
    expect(ask([field(4, symbol)])[0]?.fileDescriptorResponse, symbol).toBeDefined();
  }
});

test("v1alpha answers the same, and an answer repeats its request", () => {
  const request = concatenate([field(1, "here"), field(3, "tsoracle/v1/tso.proto")]);
  const [answer] = ask([request]);
  expect(answer).toMatchObject({
    validHost: "here",
    originalRequest: { host: "here", fileByFilename: "tsoracle/v1/tso.proto" },
    fileDescriptorResponse: { fileDescriptorProto: [expect.any(Buffer)] },
  });
  expect(ask([request], { path: PATH.replace("v1", "v1alpha") })).toEqual([answer]);
});

test("reports unknown names, and has no extensions", () => {
  const type = "tsoracle.v1.GetTsRequest";
  const extension = field(5, concatenate([field(1, type), field(2, 100)]));
  expect(
    ask([
      field(3, "tsoracle/paxos/v1/peer.proto"),
      field(4, "tsoracle.v1"),
      field(4, "constructor"),
      extension,
      field(6, "tsoracle.v1.Other"),
      field(6, type),
      new Uint8Array(),
    ]).map(
      ({ errorResponse, allExtensionNumbersResponse }) =>
        errorResponse ?? allExtensionNumbersResponse,
    ),
  ).toEqual([
    { errorCode: Status.NOT_FOUND, errorMessage: "unknown file: tsoracle/paxos/v1/peer.proto" },
    { errorCode: Status.NOT_FOUND, errorMessage: "unknown symbol: tsoracle.v1" },
    { errorCode: Status.NOT_FOUND, errorMessage: "unknown symbol: constructor" },
    { errorCode: Status.NOT_FOUND, errorMessage: `unknown extension: 100 of ${type}` },
    { errorCode: Status.NOT_FOUND, errorMessage: "unknown type: tsoracle.v1.Other" },
    { baseTypeName: type, extensionNumber: [] },
    {
      errorCode: Status.INVALID_ARGUMENT,
      errorMessage: "the request asks for nothing that is known",
    },
  ]);
});

test("a call ends if a request is too long, or if the client keeps sending without reading", () => {
  const end = (code: Status, details: string): StreamOutput => [
    `grpc-status: ${code}`,
    `grpc-message: ${details}`,
    "end",
  ];
  const long = field(4, "x".repeat(1_100));
  expect(served().call({ ":path": PATH }, prefixed(long), false).slice(0, 5)).toEqual([
    ...HEAD,
    ...end(Status.INVALID_ARGUMENT, `a request of ${long.length} bytes; the maximum is 1024`),
  ]);

  const server = served();
  server.send(settings([4, 0])); // no stream may send DATA
  const requests = (count: number) =>
    concatenate(Array.from({ length: count }, () => prefixed(field(7, ""))));
  expect(server.call({ ":path": PATH }, requests(16), false)).toEqual(HEAD);
  const read = server.said(server.send(frame(8, 0, 1, uint32Bytes(1_000_000))), 1);
  expect(answersIn(read)).toHaveLength(16);
  expect(server.call({ ":path": PATH }, requests(17), false)).toEqual(HEAD);
  const last = server.said(server.send(frame(8, 0, 3, uint32Bytes(1_000_000))), 3);
  expect(answersIn(last)).toHaveLength(16);
  expect(last).toEqual(
    expect.arrayContaining([
      ...end(Status.RESOURCE_EXHAUSTED, "16 answers are unread: read them before you ask for more"),
    ]),
  );
});

test("closing the server ends open calls and those in flight", () => {
  const reflection = new Reflection();
  const server = new ServerUnderTest(reflection.methods);
  const end = [
    `grpc-status: ${Status.UNAVAILABLE}`,
    "grpc-message: the server is shutting down",
    "end",
    "reset NO_ERROR", // the client has not ended its part
  ];
  expect(answersIn(server.call({ ":path": PATH }, prefixed(field(7, "")), false))).toHaveLength(1);
  expect(server.call({ ":path": PATH }, new Uint8Array(), false)).toEqual(HEAD);
  reflection.close();
  const frames = server.send();
  expect([1, 3].map((id) => server.said(frames, id))).toEqual([end, end]);
  const late = server.call({ ":path": PATH }, prefixed(field(7, "")), false);
  expect(late).toEqual([...HEAD, ...end]);
});

test("arbitrary bytes get one response, or end the call with a reason", () => {
  const random = createPrng(1);
  const valid = [
    field(7, ""),
    field(4, "tsoracle.v1.TsoService"),
    field(5, concatenate([field(1, "a"), field(2, 2n ** 64n - 1n)])),
  ];
  let server = served();
  for (let round = 0; round < 1_000; round++) {
    if (round % 50 === 0) server = served(); // before it waits for the answer to a PING
    const bytes = new Uint8Array(valid[random.below(valid.length)] ?? []);
    for (let changes = random.below(4); changes > 0; changes--) {
      bytes[random.below(bytes.length)] = random.below(256);
    }
    server.send(frame(8, 0, 0, uint32Bytes(10_000))); // the client has read the last answer
    const said = server.call({ ":path": PATH }, prefixed(bytes));
    const answers = answersIn(said);
    const status = said.find((each) => each.startsWith("grpc-status"));
    if (status === "grpc-status: 0") expect(answers).toHaveLength(1);
    else expect([status, answers]).toEqual([`grpc-status: ${Status.INVALID_ARGUMENT}`, []]);
    if (answers.length === 1) {
      expect(answers[0]?.originalRequest).toEqual(ServerReflectionRequest.decode(bytes));
    }
  }
});
