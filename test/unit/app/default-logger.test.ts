import { expect, onTestFinished, test, vi } from "vitest";
import { standardErrorLogger } from "../../../src/app/node/options.ts";

test.each([
  [{}, ""],
  [{ error: "no space", by: undefined }, ": no space"],
  [{ error: "no space", peer: 2 }, ": no space {peer=2}"],
  [{ silent: [1, 2, 3, 4, 5, 6, 7, 8] }, " {silent=[ 1, 2, 3, 4, 5, 6, 7, 8 ]}"],
  [{ error: "cannot reach smtp://ann:s3cret@mail:25" }, ": cannot reach smtp://ann:***@mail:25"],
  [{ epoch: 7n, detail: "two\nlines" }, " {epoch=7n, detail='two\\nlines'}"],
])("the default logger writes %o between the message and the event", (fields, expected) => {
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  standardErrorLogger.warn({ event: "some-event", ...fields }, "it failed");
  expect(write.mock.calls).toEqual([[`tsoracle: it failed${expected} (some-event)\n`]]);
});
