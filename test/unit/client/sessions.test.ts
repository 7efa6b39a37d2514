/** Sessions of clients whose servers have lost a part of their state. */
import { expect, test } from "vitest";
import { createPrng } from "../../../src/base/prng.ts";
import { readLostRequest, textOf } from "../../../src/client/lost-request.ts";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";

test("clients that were given the same session before and after a recovery get different values", async () => {
  const prng = createPrng(1);
  const random = (): number => prng.next();
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random, sessions: true });
  world.lead("a:1");
  const clients = [0, 1].map(() => OracleClient.inWorld(["a:1"], {}, world));
  const starts: bigint[] = [];
  const take = async (client: OracleClient): Promise<void> => {
    const taking = client.getSeq("invoices");
    await world.run(world.now + 20);
    starts.push((await taking).start);
  };
  for (const client of clients) {
    world.forgetSessions();
    await take(client);
  }
  for (let round = 0; round < 5; round++) for (const client of clients) await take(client);
  expect(new Set(starts).size).toBe(12);
});

test("an error names the deadline that the caller gave, also where a session had to be opened", async () => {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0, sessions: true });
  world.lead("a:1");
  const client = OracleClient.inWorld(["a:1"], {}, world);
  const taking = client.getSeq("invoices", 1, { deadlineMs: 4 });
  const [taken] = await Promise.allSettled([taking, world.run(20)]);
  expect(taken).toMatchObject({ reason: { message: expect.stringContaining("within 4 ms") } });
});

test("a call that is aborted in the turn in which it was made takes nothing", async () => {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0, sessions: true });
  world.lead("a:1");
  const client = OracleClient.inWorld(["a:1"], {}, world);
  const take = async (signal?: AbortSignal) => {
    const taking = client.getSeq("invoices", 1, { signal }).then(({ start }) => start, String);
    await world.run(world.now + 20);
    return taking;
  };
  const first = await take();
  const abort = new AbortController();
  const aborted = take(abort.signal);
  abort.abort("no longer wanted");
  expect(await aborted).toBe("no longer wanted");
  expect(await take()).toBe(BigInt(first) + 1n);
});

test.each([0, -1, 1.5, 2 ** 53])("the claim of an error with serial %d is refused", (serial) => {
  const text = textOf({ session: 1, serial, blocks: [{ key: "k", count: 1 }] });
  expect(() => readLostRequest(text)).toThrow("was cut off or changed");
});
