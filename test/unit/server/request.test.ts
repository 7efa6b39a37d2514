/** Bytes that the generated decoders would take for another message than other programs do. */
import { expect, test } from "vitest";
import { GetTsRequest } from "../../../src/lib/gen/tsoracle/v1/tso.ts";
import { strictly } from "../../../src/server/rpc/request.ts";

const read = strictly(GetTsRequest);
const COUNT_100 = "1064";

const reading = (hex: string): unknown => read(new Uint8Array(Buffer.from(hex + COUNT_100, "hex")));

test("unknown fields are skipped, also in groups", () => {
  const answer = { type: "read", request: GetTsRequest.decode(Buffer.from(COUNT_100, "hex")) };
  for (const hex of ["", "3a00", "7374", "73520161737474"]) expect(reading(hex)).toEqual(answer);
});

test.each([
  ["a length of 2^32 in a group", "73528080808010" + "74", "a length reaches beyond the end"],
  ["a group that ends as another one", "737c", "group 15 ends where it did not begin"],
  ["the end of a group that did not begin", "74", "group 14 ends where it did not begin"],
  ["a group without an end", "73", "group 14 has no end"],
])("%s is refused", (_, hex, reason) => {
  expect(reading(hex)).toEqual({ type: "malformed", reason: `malformed request: ${reason}` });
});
