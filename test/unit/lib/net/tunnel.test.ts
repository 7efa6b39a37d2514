import { describe, expect, test } from "vitest";
import { ANSWER_MAX, readConnectAnswer } from "../../../../src/lib/net/dial.ts";

const read = (text: string) => {
  const answer = readConnectAnswer(Buffer.from(text, "latin1"));
  return answer.type === "open" ? { ...answer, rest: answer.rest.toString("latin1") } : answer;
};

describe("the answer to CONNECT", () => {
  test.each<[string, object]>([
    ["", { type: "incomplete" }],
    ["HTT", { type: "incomplete" }],
    ["HTTP/1.1 200 OK\r\nA: b\r\n", { type: "incomplete" }],
    ["HTTP/1.1 200 OK\r\n\r\n", { type: "open", rest: "" }],
    ["HTTP/1.0 200\r\nContent-Length: 3\r\n\r\nabc\r\n\r\n", { type: "open", rest: "abc\r\n\r\n" }],
    [
      "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nContent-Length: 0\r\n\r\nabc",
      { type: "open", rest: "abc" },
    ],
    ["HTTP/1.1 204 Fine\r\n\r\n", { type: "open", rest: "" }],
    ["HTTP/1.1 100 Continue\r\n\r\n", { type: "incomplete" }],
    ["HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n\r\nx", { type: "open", rest: "x" }],
    ["HTTP/1.1 403 Forbidden\r\n\r\n<html>", { type: "refused", status: "403 Forbidden" }],
    ["HTTP/1.1 407 \r\n\r\n", { type: "refused", status: "407" }],
    ["HTTP/1.1 502 \x1b[2Jgr\xfcn\r\n\r\n", { type: "refused", status: "502 ?[2Jgr?n" }],
    [
      `HTTP/1.1 502 ${"x".repeat(500)}\r\n\r\n`,
      { type: "refused", status: `502 ${"x".repeat(100)}` },
    ],
    ["HTTP/2 200 OK\r\n\r\n", { type: "unreadable" }],
    ["HTTP/1.1 OK\r\n\r\n", { type: "unreadable" }],
    ["SSH-2.0-OpenSSH\r\n", { type: "unreadable" }],
    ["\0\0\x12\x04\0\0\0\0\0", { type: "unreadable" }],
  ])("%j", (text, expected) => expect(read(text)).toEqual(expected));

  test("has a size limit on its head, even if fragmented, but not on the data that follows", () => {
    const ok = "HTTP/1.1 200 OK\r\n\r\n";
    const padded = (length: number): string =>
      `HTTP/1.1 200 OK\r\nA: ${"x".repeat(length - 24)}\r\n\r\n`;
    expect(read(padded(ANSWER_MAX))).toEqual({ type: "open", rest: "" });
    expect(read(padded(ANSWER_MAX + 1))).toEqual({ type: "unreadable" });
    expect(read("HTTP/1.1 100 Continue\r\n\r\n".repeat(1_000) + ok)).toEqual({
      type: "unreadable",
    });
    expect(read(ok + "x".repeat(2 * ANSWER_MAX))).toEqual({
      type: "open",
      rest: "x".repeat(2 * ANSWER_MAX),
    });
  });
});
