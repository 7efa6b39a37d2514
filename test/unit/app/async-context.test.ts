/** Which `AsyncLocalStorage` store each callback sees, when requests import, start and call. */
import { AsyncLocalStorage } from "node:async_hooks";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import type { StateMachine } from "../../../src/log.ts";

const request = new AsyncLocalStorage<string>();

vi.resetModules();
const { app, context, main, kit, token } = await request.run("importer", async () => ({
  context: await import("../../../src/lib/platform/context.ts"),
  app: await import("../../../src/app/index.ts"),
  main: await import("../../../src/index.ts"),
  kit: await import("../../../src/testing/index.ts"),
  token: await import("../../../src/client/connection/token.ts"),
}));

const NONE = "none";

/** Records the stores that each callback has seen. */
function createWitness() {
  const seen: Record<string, string[]> = {};
  const see = (callback: string): void => {
    seen[callback] = [...new Set([...(seen[callback] ?? []), request.getStore() ?? NONE])];
  };
  const log = (): void => see("logger");
  return { seen, see, logger: { debug: log, info: log, warn: log, error: log } };
}

function createReleases(see: (callback: string) => void) {
  const parts = { state: { rows: app.table<string, boolean>() } };
  const v1 = app.defineMachine({
    ...parts,
    commands: {
      put({ rows }, key: string) {
        see("command");
        rows.set(key, true);
      },
    },
  });
  const migrate = (): void => see("migration");
  return {
    v1,
    v2: app.defineMachine({ ...parts, commands: {}, version: 2, previous: v1, migrate }),
  };
}

function createHandWritten(see: (callback: string) => void): StateMachine {
  const inner = new main.OracleMachine();
  return {
    apply: (command) => {
      see("apply");
      return command;
    },
    capture: () => inner.capture(),
    stage: () => inner.stage(),
  };
}

test.each([1, 3])("the callbacks of %i nodes", async (nodes) => {
  const { seen, see, logger } = createWitness();
  const { v1, v2 } = createReleases(see);
  const machines = () => ({ m: v1, raw: createHandWritten(see) });
  await using cluster = await request.run("starter", () =>
    kit.TestCluster.start({ nodes, machines, logger }),
  );
  const node = cluster.node(await cluster.serves());

  const waiting = request.run("waiter", () =>
    node.waitFor(({ m }) => {
      see("waitFor");
      return m.rows.get("key");
    }),
  );
  await request.run("poller", () =>
    cluster.until("the waiter has looked", () => {
      see("until");
      return seen["waitFor"];
    }),
  );
  await request.run("writer", async () => {
    await node.machines.m.put("key");
    await node.machines.raw.propose(Uint8Array.of(1));
    await node.oracle.getSeq("invoices");
    see("after await");
  });
  await waiting;
  await request.run("reader", () => node.read(() => see("read")));
  await request.run("deployer", async () => {
    for (const id of cluster.ids) {
      await cluster.deploy(id, () => ({ ...machines(), m: v2 }));
    }
    await cluster.until("the migration has run", () => seen["migration"]);
  });

  expect(seen).toEqual({
    waitFor: ["waiter"],
    until: ["poller"],
    read: ["reader"],
    "after await": ["writer"],
    command: [NONE],
    migration: [NONE],
    apply: [NONE],
    logger: [NONE],
  });
});

test.each(
  (["take-over", "wait", "fail"] as const).flatMap((ifHeld) =>
    (["abort", "close", "expiry"] as const).map((end) => ({ ifHeld, end })),
  ),
)("a lease taken with $ifHeld and ended by $end stays with its holder", async ({ ifHeld, end }) => {
  const { seen, see } = createWitness();
  await using cluster = await kit.FailoverCluster.start({ nodes: 1 });
  const count = (): void => see("metrics");
  const metrics = { add: count, set: count, observe: count };
  const client = request.run("starter", () => cluster.client({ metrics }));
  const caller = new AbortController();
  const held = request.run("holder", () =>
    client.withLease("job", { ifHeld, signal: caller.signal }, ({ signal }) => {
      see("function");
      return new Promise<void>((resolve) => {
        signal.addEventListener("abort", () => resolve(see("listener")));
      });
    }),
  );
  const settled = Promise.allSettled([held]);
  await cluster.until("the lease is held", () => seen["function"]);
  const ends = {
    abort: () => caller.abort(),
    close: () => client.close(),
    expiry: () => cluster.kill(1),
  };
  await request.run("other", ends[end]);
  await settled;
  expect(seen).toEqual({ function: ["holder"], listener: ["holder"], metrics: [NONE] });
});

test("a client's logger and token function see no store", async () => {
  const { seen, see, logger } = createWitness();
  await using cluster = await kit.FailoverCluster.start({ nodes: 1 });
  const headers = token.createTokenHeaders(() => {
    see("token");
    return "secret";
  });
  await request.run("caller", async () => {
    headers();
    // The release fails, which the client logs.
    await cluster.client({ logger }).withLease("job", {}, () => cluster.kill(1));
  });
  expect(seen).toEqual({ logger: [NONE], token: [NONE] });
});

test("a server's clock sees no store", async () => {
  const { seen, see } = createWitness();
  const { OracleServer } = await import("../../../src/server/index.ts");
  const clock = (): number => {
    see("clock");
    return 1_800_000_000_000;
  };
  await using server = await request.run("starter", () =>
    OracleServer.start({ driver: main.memoryDriver(), clock }),
  );
  for await (const { type } of server.states()) {
    if (type === "serving") break;
  }
  expect(seen).toEqual({ clock: [NONE] });
});

test("checkMachine runs commands without a store, as a node does", async () => {
  const { seen, see } = createWitness();
  const { v1 } = createReleases(see);
  const commands = { put: fc.constant("key") };
  await request.run("test", () => kit.checkMachine(v1, { commands, seed: 1, runs: 2 }));
  expect(seen).toEqual({ command: [NONE] });
});

test("a store that detached work enters does not reach other detached work", () => {
  const read = () => context.runDetached(() => request.getStore());
  expect(context.runDetached(() => request.run("nested", read))).toBeUndefined();
  context.runDetached(() => request.enterWith("entered"));
  expect(read()).toBeUndefined();
});
