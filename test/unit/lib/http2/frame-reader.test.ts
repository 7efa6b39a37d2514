import { expect, test } from "vitest";
import { FrameReader } from "../../../../src/lib/http2/frame-reader.ts";

test("a response in HTTP/1 is reported as a wrong port, and not as an oversized frame", () => {
  const read = (text: string) => () => new FrameReader(() => undefined).read(Buffer.from(text), 0);
  expect(read("HTTP/1.1 400 Bad Request\r\n\r\n")).toThrow("use the gRPC port");
  expect(read("SSH-2.0-server\r\n")).toThrow("the maximum is 16384");
});
