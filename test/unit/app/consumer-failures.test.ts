/** What the log says about a consumer whose handler throws. */
import { expect, test } from "vitest";
import { type LogFields, silentLogger } from "../../../src/lib/base/logger.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { sell, statusOf } from "../../support/consumers.ts";
import { till } from "../../support/till.ts";

/** Returns the first warning about a handler that throws at its second change. */
async function failWith(createError: () => unknown) {
  const lines: LogFields[] = [];
  const warn = (fields: LogFields) => fields["event"] === "consumer-failed" && lines.push(fields);
  const logger = { ...silentLogger, warn };
  await using cluster = await TestCluster.start({ machines: { till }, nodes: 1, logger });
  const node = cluster.node(1);
  const cursors: string[] = [];
  function sendMail({ cursor }: { cursor: string }): void {
    if (cursors.push(cursor) > 1) throw createError();
  }
  node.consume("till", "email", sendMail, { from: "start" });
  await sell(node, 2);
  await cluster.until("the failure is stored", () => statusOf(node)?.error !== undefined);
  return { line: lines[0], handled: cursors[0] };
}

test("the line has the cursor and the frames, but no second copy of the message", async () => {
  const { line, handled } = await failWith(() => new Error("bad row\n    at Alice's address"));
  expect(line).toMatchObject({ cursor: handled, stack: expect.stringContaining("sendMail") });
  expect(line?.["stack"]).not.toMatch(/bad row|Alice/);
});

test.each([
  ["a row", () => ({ stack: "    at Alice's address" })],
  [
    "an error whose stack cannot be read",
    () => Object.defineProperty(new Error("no"), "stack", { get: () => expect.unreachable() }),
  ],
])("the line has no stack if the handler throws %s", async (_, createError) => {
  const { line, handled } = await failWith(createError);
  expect(line?.["cursor"]).toBe(handled);
  expect(line).not.toHaveProperty("stack");
});
