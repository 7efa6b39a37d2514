/** The ledger and the outbox of examples/bring-your-own-log, on a log in this process. */
import { channel, type LogBackend } from "tsoracle";
import { expect, onTestFinished, test } from "vitest";
import { startHost } from "../../examples/bring-your-own-log/host.ts";
import { encode, OUTBOX_LIMIT } from "../../examples/bring-your-own-log/ledger.ts";
import { createMemoryLog } from "../../examples/bring-your-own-log/memory-log.ts";

async function startLeader(backend: LogBackend) {
  const patience = { electionTimeoutMs: Number.POSITIVE_INFINITY, deadlineMs: 60_000 };
  const init = (await backend.loadSnapshot()) === undefined;
  const host = await startHost({ backend, node: 1, init, ...patience });
  onTestFinished(() => host.close());
  await host.log.lead();
  for await (const { type } of host.server.states()) if (type === "serving") break;
  return host;
}

test("unknown entries of other writers are skipped, and survive a trim", async () => {
  const backend = createMemoryLog();
  const foreign = [
    '{"type":"shipped"}',
    '{"type":"order"}',
    '{"type":"outbox-sent"}',
    "null",
    "<a>",
    "",
  ];
  for (const text of foreign) await backend.append(Buffer.from(text));
  const host = await startLeader(backend);
  expect(host.ledger.orders.size).toBe(0);
  await host.log.compact();
  for await (const page of backend.read(1, new AbortController().signal)) {
    expect(page.slice(0, foreign.length).map(({ bytes }) => String(bytes))).toEqual(foreign);
  }
});

test("a full outbox takes no number, and a snapshot keeps its order", async () => {
  const backend = createMemoryLog();
  await backend.append(encode({ type: "order", id: "7", cents: 5 }));
  const first = await startLeader(backend);
  const ids = Array.from({ length: OUTBOX_LIMIT }, (_, index) => String(index));
  for (let at = 0; at < ids.length; at += 500) {
    await Promise.all(ids.slice(at, at + 500).map((id) => first.issue(id, { publishes: true })));
  }
  await first.log.compact();

  const host = await startLeader(backend);
  expect([...host.ledger.outbox.keys()]).toEqual(ids);
  expect(await host.issue("late", { publishes: true })).toBeUndefined();
  await channel(host.log, "ledger").propose(encode({ type: "outbox-sent", ids: ["0"] }));
  expect(await host.issue("0", { publishes: true })).toBe(0);
  expect(await host.issue("late", { publishes: true })).toBe(OUTBOX_LIMIT);
});
