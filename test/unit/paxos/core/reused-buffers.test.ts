import { expect, test } from "vitest";
import { ReusedBuffers } from "../../../../src/paxos/core/reused-buffers.ts";

const bytes = (value: number, length = 100): Uint8Array => new Uint8Array(length).fill(value);

test("a buffer is filled again only after its last byte was written", () => {
  const buffers = new ReusedBuffers();
  const first = buffers.copy(bytes(1));
  ReusedBuffers.written([first.subarray(0, 60)]);
  const second = buffers.copy(bytes(2));
  expect(second.buffer).not.toBe(first.buffer);
  expect(first).toEqual(bytes(1));

  ReusedBuffers.written([first.subarray(60)]);
  const third = buffers.copy(bytes(3));
  expect(third.buffer).toBe(first.buffer);
  expect(buffers.copy(bytes(4)).buffer).not.toBe(first.buffer);
  expect(third).toEqual(bytes(3));
});

test("a buffer of another length is not used", () => {
  const buffers = new ReusedBuffers();
  const long = buffers.copy(bytes(1));
  ReusedBuffers.written([long]);
  expect(buffers.copy(bytes(2, 50))).toEqual(bytes(2, 50));
});

test("only the last parts of its own buffers are kept for the callback", () => {
  const copy = new ReusedBuffers().copy(bytes(1));
  const other = bytes(2);
  expect(ReusedBuffers.endsOf([other, copy.subarray(0, 60), copy.subarray(60)])).toEqual([
    copy.subarray(60),
  ]);
});
