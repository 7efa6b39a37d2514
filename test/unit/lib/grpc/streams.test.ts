/** Calls with any number of messages each way, between ends of ours. */
import { describe, expect, test } from "vitest";
import type { CallEnd } from "../../../../src/lib/grpc/core/client-call.ts";
import type { ClientStream } from "../../../../src/lib/grpc/core/client-stream.ts";
import type { ServerStream, StreamMethod } from "../../../../src/lib/grpc/core/service.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import {
  ConnectedPair,
  headOf,
  prefixed,
  ServerUnderTest,
} from "../../../support/wire/grpc-wire.ts";

interface Side<Stream> {
  readonly stream: Stream;
  /** First octet and length of each message. */
  readonly messages: string[];
  readonly events: string[];
}

/** A method that does nothing by itself, and what it sees. */
function passive(): { readonly method: StreamMethod; readonly calls: Side<ServerStream>[] } {
  const calls: Side<ServerStream>[] = [];
  const open: StreamMethod["open"] = (stream) => {
    const side: Side<ServerStream> = { stream, messages: [], events: [] };
    calls.push(side);
    return {
      onMessage: (message) => side.messages.push(`${message[0]} ${message.length}`),
      onSent: () => side.events.push("sent"),
      onHalfClosed: () => side.events.push("half-closed"),
      onLost: () => side.events.push("lost"),
    };
  };
  return { method: { path: "/t.T/Chat", open }, calls };
}

function begin(
  { client }: ConnectedPair,
  onSent: () => void = () => undefined,
): Side<ClientStream> & { readonly ends: CallEnd[] } {
  const messages: string[] = [];
  const events: string[] = [];
  const ends: CallEnd[] = [];
  const stream = client.stream(headOf("/t.T/Chat"), {
    onMessage: (message) => messages.push(`${message[0]} ${message.length}`),
    onSent,
    onEnd: (end) => ends.push(end),
  });
  return { stream, messages, events, ends };
}

const start = () => {
  const { method, calls } = passive();
  const ends = new ConnectedPair([method]);
  const caller = begin(ends);
  ends.exchange();
  const [server] = calls;
  if (server === undefined) throw new Error("the call has not come");
  return { ends, caller, server };
};
const message = (first: number, length: number): Uint8Array => new Uint8Array(length).fill(first);

test("messages flow in both directions, and still arrive after the client has half-closed", () => {
  const { ends, caller, server } = start();
  caller.stream.send(message(1, 3));
  caller.stream.halfClose();
  ends.exchange();
  server.stream.send(message(2, 4));
  server.stream.send(message(3, 0));
  server.stream.end(Status.OK, "", [["a", "b"]]);
  ends.exchange();
  expect(server).toMatchObject({ messages: ["1 3"], events: ["half-closed"] });
  expect(caller.messages).toEqual(["2 4", "undefined 0"]);
  expect(caller.ends).toEqual([
    {
      type: "status",
      code: 0,
      details: "",
      trailers: [
        ["grpc-status", "0"],
        ["a", "b"],
      ],
    },
  ]);
});

test("a server may end a call early: what the client still sends is dropped", () => {
  const { ends, caller, server } = start();
  server.stream.end(Status.ABORTED, "enough");
  caller.stream.send(message(1, 100_000));
  ends.exchange();
  expect(caller.ends).toMatchObject([{ type: "status", code: Status.ABORTED, details: "enough" }]);
  expect(caller.stream.send(message(1, 3))).toBe(true);
  expect(ends.exchange().fromClient).toBe(0);
  expect(server).toMatchObject({ messages: [], events: [] });
  expect(ends.server.http.streams.size + ends.client.calls).toBe(0);
});

test("a server may end a call while it handles a message, and then receives no more", () => {
  const heard: string[] = [];
  const open: StreamMethod["open"] = (stream) => ({
    onMessage: (received) => {
      heard.push(`message ${received[0]}`);
      stream.end(Status.OK, "");
    },
    onSent: () => heard.push("sent"),
    onHalfClosed: () => heard.push("half-closed"),
    onLost: () => heard.push("lost"),
  });
  const served = new ServerUnderTest([{ path: "/t.T/Echo", open }]);
  const twoAndAHalf = [...prefixed([1]), ...prefixed([2]), ...prefixed([3], 0, 9)];
  served.call({}, Uint8Array.from(twoAndAHalf));
  served.call({}, Uint8Array.from([...prefixed([1]), ...prefixed([2], 7)]), false);
  expect(heard).toEqual(["message 1", "message 1"]);
  expect(served.budget.used).toBe(0);
});

test.each<readonly [what: string, body: Uint8Array, encoding: string, expected: readonly string[]]>(
  [
    ["within a message", prefixed([1], 0, 5), "identity", ["grpc-status: 13"]],
    [
      "with an encoding that is not known",
      prefixed([1], 1),
      "br",
      ["grpc-status: 12", "grpc-accept-encoding: identity,deflate,gzip"],
    ],
  ],
)("a stream that ends %s is refused, and its method is notified", (_, body, encoding, expected) => {
  const { method, calls } = passive();
  const served = new ServerUnderTest([{ ...method, path: "/t.T/Echo" }]);
  expect(served.call({ "grpc-encoding": encoding }, body)).toEqual(
    expect.arrayContaining([...expected]),
  );
  expect(calls[0]?.events).toEqual(["lost"]);
});

test("a cancellation reaches the method, and the client receives nothing further", () => {
  const { ends, caller, server } = start();
  server.stream.send(message(1, 1));
  caller.stream.cancel();
  ends.exchange();
  expect(server.events).toEqual(["lost"]);
  server.stream.end(Status.OK, "");
  expect(ends.exchange()).toEqual({ fromClient: 0, fromServer: 0 });
  expect({ messages: caller.messages, ends: caller.ends }).toEqual({ messages: [], ends: [] });
});

describe("a side that is paused", () => {
  const MIB = 1024 * 1024;
  test.each(["client", "server"] as const)("gets no more than a window: the %s", (paused) => {
    const { ends, caller, server } = start();
    const [reader, writer] = paused === "client" ? [caller, server] : [server, caller];
    reader.stream.pause();
    let sent = 0;
    while (writer.stream.send(message(sent % 256, 60_000))) {
      sent += 1;
      ends.exchange();
    }
    expect(sent * 60_000).toBeLessThanOrEqual(MIB);
    expect(sent * 60_000).toBeGreaterThan(MIB / 2 - 60_000);
    reader.stream.resume();
    ends.exchange();
    expect(reader.messages).toHaveLength(sent + 1);
  });
});

test("messages larger than the window arrive, in both directions concurrently", () => {
  const { ends, caller, server } = start();
  caller.stream.send(message(1, 5_000_000));
  server.stream.send(message(2, 6_000_000));
  ends.exchange();
  expect(server.messages).toEqual(["1 5000000"]);
  expect(caller.messages).toEqual(["2 6000000"]);
  expect(server.events).toEqual(["sent"]);
});

test("messages queued before the server accepts the stream are sent first, in order", () => {
  const { method, calls } = passive();
  const ends = new ConnectedPair([method], 1);
  const first = begin(ends);
  ends.exchange();
  let more = 2;
  const second = begin(ends, () => {
    if (more > 0) second.stream.send(message(100 + more--, 1));
  });
  for (const number of [1, 2, 3]) second.stream.send(message(number, 20_000));
  first.stream.cancel();
  ends.exchange();
  expect(calls[1]?.messages).toEqual(["1 20000", "2 20000", "3 20000", "102 1"]);
});
