/** Rule I7.9 on real nodes: who needs the permission, when it ends, and what a waiting node says. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { NoData } from "../../../src/lib/base/first-start.ts";
import type { PaxosNodeOptions } from "../../../src/paxos/node/options.ts";
import { FoundingPermit } from "../../../src/paxos/storage/founding-permit.ts";
import { systemError } from "../../../src/testing/faulty-disk.ts";
import { addressOf, NodeWorld } from "../../support/paxos/node-world.ts";

let world: NodeWorld;
beforeEach(() => {
  world = new NodeWorld();
});
afterEach(() => world.end());

const USED =
  /^TSO_INVALID_OPTION: \/data already has data, but --init .* is only for a first start/;
/** Longer than the interval between a waiting node's warnings. */
const LONG_MS = 12_000;

const permitOf = (id: number) => new FoundingPermit(world.disk(id), "/data");
const joinAs = (id: number) => ({ through: [1, 2, 3].map(addressOf), address: addressOf(id) });
const listFoundings = () => world.ids.map((id) => world.running(id).storage.founding.type);
const listProblems = (id: number) => world.running(id).node.status().problems;

/** `NodeWorld` would pass `init` to every empty founder. */
function start(id: number, options: Partial<PaxosNodeOptions> = {}) {
  return world.start(id, { init: false, ...options });
}

async function startAll(): Promise<void> {
  for (const id of world.ids) await start(id);
}

function listWarnings(id: number): readonly string[] {
  return world.lines
    .filter(({ node, level, event }) => node === id && level === "warn" && event === "no-data")
    .map(({ text }) => text);
}

describe("a new cluster", () => {
  test("waits for the first founder's permit, and takes it without a restart", async () => {
    await startAll();
    await world.pass(LONG_MS);
    expect(listFoundings()).toEqual(["unformed", "unformed", "unformed"]);
    await permitOf(1).give();
    await world.apply("first");
    expect(listProblems(1)).toEqual([]);
  });

  test.each(["the permit", "init on the first founder", "init on every founder"])(
    "forms with %s, without a warning about data",
    async (permission) => {
      if (permission === "the permit") await permitOf(1).give();
      for (const id of [3, 2, 1]) {
        const init = permission.includes("every") || (id === 1 && permission.includes("first"));
        await start(id, { init });
        await world.pass(1_000);
      }
      await world.apply("first");
      await world.pass(LONG_MS);
      const warnings = world.lines.filter(({ level }) => level === "warn");
      // A node that starts early also reports that it cannot reach the later ones.
      expect(warnings.filter(({ fault }) => fault !== "unreachable")).toEqual([]);
    },
  );

  test.each([["false"], [1], [null]])("is not allowed by init: %j", async (init) => {
    await expect(start(1, { init: init as unknown as boolean })).rejects.toThrow(
      /^TSO_INVALID_OPTION: init is .*, but must be true or false/,
    );
  });
});

describe("the permit", () => {
  test("is removed from every disk that pledges, and stays removed after a power cut", async () => {
    for (const id of world.ids) await permitOf(id).give();
    await startAll();
    await world.apply("first");
    for (const id of world.ids) {
      world.crash(id);
      expect(await world.disk(id).list("/data")).toEqual(["ENGINE"]);
    }
  });

  test("is removed from a disk that joins a running cluster instead", async () => {
    await world.startAll();
    await world.apply("first");
    await permitOf(4).give();
    const { machine } = await world.join(4, { join: joinAs(4) });
    await world.until("it has caught up", () => machine.commands.length > 0);
    expect(await world.disk(4).list("/data")).toEqual(["ENGINE"]);
  });

  test("is removed by the next start if a crash followed the pledge", async () => {
    await permitOf(1).give();
    world.disk(1).before = ({ name, path }) => {
      if (name === "remove" && path === "/data/NEW-CLUSTER") throw systemError("EIO", path);
    };
    await startAll();
    await expect(world.expectFailure(world.running(1).node)).rejects.toThrow("EIO");
    for (const id of world.ids) world.crash(id);
    expect(await permitOf(1).isGiven()).toBe(true);

    const { storage } = await start(1);
    expect(storage.founding.type).toBe("pledged");
    expect(await world.disk(1).list("/data")).toEqual(["ENGINE"]);
    await start(2);
    await start(3);
    await world.apply("first");
  });
});

describe("the option init", () => {
  test("is accepted after elections alone, so that a failed first start can be repeated", async () => {
    world = new NodeWorld(1);
    for (const _ of ["first", "second", "third"]) {
      await start(1, { init: true });
      await world.leader();
      await world.pass(1_000);
      world.crash(1);
    }
    await start(1, { init: true });
    await world.apply("first");
  });

  test("is refused by every node once it has a command, and the data is kept", async () => {
    await world.startAll();
    await world.apply("first");
    await world.pass(1_000);
    for (const id of world.ids) {
      world.crash(id);
      await expect(start(id, { init: true })).rejects.toThrow(USED);
      const { machine } = await start(id);
      await world.until("it has its data", () => machine.commands.includes("first"));
    }
  });
});

describe("a node without data", () => {
  test("names its directory and the command immediately, if it is the first founder", async () => {
    await start(1);
    const advice =
      /^\/data has no data: check the path and the volume.*`tsoracle init --cluster --data-dir \/data`/;
    expect(listWarnings(1)).toEqual([expect.stringMatching(advice)]);
    expect(listProblems(1)).toEqual([expect.stringMatching(advice)]);
    await world.pass(LONG_MS);
    expect(listWarnings(1)).toHaveLength(3);
  });

  test("names the first founder after a while, if it is another founder", async () => {
    await start(2);
    expect(listWarnings(2)).toEqual([]);
    await world.pass(LONG_MS);
    const advice = /^\/data has no data: .*`tsoracle init --cluster` for node 1 at node-1:7000$/;
    expect(listWarnings(2)[0]).toMatch(advice);
    expect(listProblems(2)).toEqual([expect.stringMatching(advice)]);
  });

  test.each(["permit", "option"])(
    "reports the %s if it is on the wrong node",
    async (permission) => {
      if (permission === "permit") await permitOf(2).give();
      for (const id of world.ids) await start(id, { init: id === 2 && permission === "option" });
      await world.pass(LONG_MS);
      expect(listFoundings()).toEqual(["unformed", "unformed", "unformed"]);
      const mistake = /^this node was initialised, but cannot found a cluster, .* for node 1 at /;
      expect(listWarnings(2)[0]).toMatch(mistake);
      expect(listProblems(2)).toEqual([expect.stringMatching(mistake)]);
    },
  );

  test("does not blame its permission while a peer is missing", async () => {
    await start(1, { init: true });
    await start(2, { init: true });
    await world.pass(LONG_MS);
    expect([...listWarnings(1), ...listWarnings(2)]).toEqual([]);
  });

  test("founds nothing if it has only join, even with a permit", async () => {
    await permitOf(4).give();
    const { storage } = await world.join(4, { join: joinAs(4) });
    await world.pass(LONG_MS);
    expect(storage.founding.type).toBe("unformed");
    expect(listProblems(4)[0]).toMatch(/^\/data has no data: .* was started without --peers/);
    expect(await permitOf(4).readAnnouncement()).toMatchObject({ status: "cannot-found" });
  });

  test("fails to start if it is the only founder", async () => {
    world = new NodeWorld(1);
    await expect(start(1)).rejects.toBeInstanceOf(NoData);
    await permitOf(1).give();
    await start(1);
    await world.apply("first");
  });

  test("joins if it was the only founder of a cluster that has grown", async () => {
    await world.startAll();
    await world.apply("first");
    const peers = [{ id: 4, address: addressOf(4) }];
    const { machine } = await start(4, { peers, join: joinAs(4) });
    await world.until("it has caught up", () => machine.commands.includes("first"));
  });
});
