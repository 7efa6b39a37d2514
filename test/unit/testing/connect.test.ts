import { expect, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import { createToken } from "../../../src/server/access/rules.ts";
import { TestCluster } from "../../../src/testing/index.ts";

const tally = defineMachine({
  state: { users: table<number, string>() },
  commands: {
    add({ users }, _: unknown, tx) {
      users.set(users.size, tx.user ?? "anonymous");
      return users.size;
    },
  },
  queries: { list: ({ users }) => [...users.values()] },
});
const options = { machines: { tally }, expose: { tally: ["add", "list"] } };

test("a client's call takes effect once while the leader is killed", async () => {
  await using cluster = await TestCluster.start(options);
  const app = cluster.connect();
  expect(await app.machines.tally.add()).toBe(1);
  const second = app.machines.tally.add();
  await cluster.pass(2);
  cluster.kill(await cluster.serves());
  expect(await second).toBe(2);
  expect(await app.queries.tally.list()).toEqual(["anonymous", "anonymous"]);
});

test("a client calls as a user or with a token, under the rules of its node's release", async () => {
  const { token, hash } = createToken();
  const access = {
    web: { call: { tally: true } },
    job: { tokens: [hash], call: { tally: ["add"] } },
  } as const;
  await using cluster = await TestCluster.start({ ...options, access });
  const web = cluster.connect({ user: "web" }, [1]);
  await web.machines.tally.add();
  await cluster.connect({ token }).machines.tally.add();
  expect(await web.queries.tally.list()).toEqual(["web", "job"]);
  await expect(cluster.connect().machines.tally.add()).rejects.toThrow("TSO_UNAUTHENTICATED");
  await expect(cluster.client({ token }).getTs()).rejects.toThrow("TSO_DENIED");
  expect(() => cluster.connect({ user: "shop" })).toThrow("are: web, job");
  expect(() => cluster.connect({ user: "web", token })).toThrow("both user and token");

  await cluster.deploy(1, { tally }, { access: { web: { call: { tally: ["list"] } } } });
  await expect(web.machines.tally.add()).rejects.toThrow("TSO_DENIED");
  await cluster.deploy(1, { tally }, { expose: {} });
  await expect(web.queries.tally.list()).rejects.toThrow("no application is exposed");
});
