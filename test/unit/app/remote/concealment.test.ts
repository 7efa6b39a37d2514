/** A remote caller learns why its call failed, but sees no stored data in the message. */
import { expect, test } from "vitest";
import { conceal } from "../../../../src/app/calls/concealment.ts";
import { defineMachine, table } from "../../../../src/app/index.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { TestCluster } from "../../../../src/testing/index.ts";

const SECRET = "2025550143";
const state = {
  contacts: table<string, { phone: string }>().indexed({
    byPhone: { fields: ["phone"], unique: true },
  }),
};

interface Contacts {
  get(key: string): { phone: string } | undefined;
  index(name: "byPhone"): { values(range: object): object };
  page(options: object): object;
}

const readPhone = (contacts: Contacts): string => contacts.get("first")?.phone ?? "";

/** Faults whose message on the node has the stored phone number, and what a remote caller learns. */
const FAULTS = {
  error: [
    (contacts) => {
      throw new TypeError(`cannot dial ${readPhone(contacts)}`);
    },
    "in the log",
  ],
  string: [
    (contacts) => {
      throw readPhone(contacts);
    },
    "in the log",
  ],
  bound: [(contacts) => contacts.index("byPhone").values({ prefix: [555] }), "type"],
  list: [(contacts) => contacts.index("byPhone").values({ from: readPhone(contacts) }), "log"],
  token: [(contacts) => contacts.page({ token: readPhone(contacts) }), "page token"],
  result: [(contacts) => ({ [readPhone(contacts)]: Number.NaN }), "in the log"],
} satisfies Record<string, [(contacts: Contacts) => object, string]>;
type Fault = keyof typeof FAULTS;

const crm = defineMachine({
  state,
  commands: {
    add: ({ contacts }) => void contacts.set("first", { phone: SECRET }),
    copy: ({ contacts }) => void contacts.set("second", { phone: readPhone(contacts) }),
    number: ({ contacts }, _, tx) => tx.nextNumber(readPhone(contacts), { count: 0 }),
    decline: ({ contacts }, _, tx) =>
      tx.refuse(`taken: ${readPhone(contacts)}`, { code: "unique-violation", data: SECRET }),
    write: ({ contacts }, fault: Fault) => FAULTS[fault][0](contacts),
  },
  queries: {
    read: ({ contacts }, fault: Fault) => FAULTS[fault][0](contacts),
    large: () => "x".repeat(300_000),
    key: ({ contacts }) => contacts.get(Number.NaN as never),
    deny: ({ contacts }, _, { refuse }) => refuse(`taken: ${readPhone(contacts)}`),
  },
});
const call = {
  crm: ["copy", "number", "decline", "write", "read", "large", "key", "deny"],
} as const;
const access = { tenant: { call } } as const;

async function start() {
  const warnings: string[] = [];
  const warn = (fields: object, message: string) =>
    void warnings.push(`${Object(fields).event} ${message}`);
  const logger = { ...silentLogger, warn };
  const cluster = await TestCluster.start({ machines: { crm }, expose: call, access, logger });
  const leader = cluster.node(await cluster.serves());
  await leader.machines.crm.add();
  // A follower has only the stored form of a command's failure.
  const remote = cluster.connect({ user: "tenant" }, [(leader.status().node % 3) + 1]);
  return { leader, remote, warnings, [Symbol.asyncDispose]: () => cluster.end() };
}

function catchError(called: Promise<unknown>): Promise<OracleError> {
  return called.then(
    () => expect.unreachable("the call succeeded"),
    (error) => error,
  );
}

test.each(Object.keys(FAULTS) as Fault[])(
  "the value in a fault of the kind %s reaches only local callers and the log",
  async (fault) => {
    await using started = await start();
    const { leader, remote, warnings } = started;
    const calls = {
      "command-failed": (app: typeof remote | typeof leader) => app.machines.crm.write(fault),
      "query-failed": (app: typeof remote | typeof leader) => app.queries.crm.read(fault),
    };
    for (const [event, run] of Object.entries(calls)) {
      const error = await catchError(run(remote));
      expect(error.message).not.toContain(SECRET);
      expect(error.detail).toContain(FAULTS[fault][1]);
      expect(warnings).toContainEqual(expect.stringMatching(`^${event} .*${SECRET}`));
      const local = await catchError(run(leader));
      expect(local).toMatchObject({ code: error.code, detail: expect.stringContaining(SECRET) });
    }
  },
);

test("a unique index and a sequence do not show a remote caller their values", async () => {
  await using started = await start();
  const { leader, remote } = started;
  for (const name of ["copy", "number"] as const) {
    const { code, refusal, detail } = await catchError(leader.machines.crm[name]());
    expect(detail).toContain(SECRET);
    const error = await catchError(remote.machines.crm[name]());
    expect([error.code, error.refusal]).toEqual([code, refusal]);
    expect(error.message).not.toContain(SECRET);
    expect(error.detail).toMatch(/unique index byPhone of table contacts|sequence/);
  }
});

test("a remote caller learns of a limit and of an invalid key", async () => {
  await using started = await start();
  await expect(started.remote.queries.crm.large()).rejects.toThrow("262144");
  await expect(started.remote.queries.crm.key()).rejects.toThrow("a key");
});

test("a remote caller learns that the state is full", async () => {
  const grow = defineMachine({
    state: { rows: table<number, string>() },
    commands: { fill: ({ rows }) => void rows.set(rows.size, "x".repeat(200_000)) },
  });
  const options = { machines: { grow }, expose: { grow: ["fill"] }, maxStateBytes: 1024 * 1024 };
  await using cluster = await TestCluster.start({ ...options, nodes: 1 });
  const { fill } = cluster.connect().machines.grow;
  await expect(Promise.all(Array.from({ length: 6 }, () => fill()))).rejects.toMatchObject({
    code: "TSO_LIMIT_REACHED",
    detail: expect.stringContaining("maxStateBytes"),
  });
});

test("a remote caller learns that an index or a migration is missing", async () => {
  const first = defineMachine({
    state: { rows: table<number, { phone: string }>() },
    commands: { add: ({ rows }) => void rows.set(rows.size, { phone: SECRET }) },
  });
  const indexed = defineMachine({
    state: { rows: first.state.rows.indexed({ byPhone: { fields: ["phone"], unique: true } }) },
    commands: first.commands,
    queries: { count: ({ rows }) => [...rows.index("byPhone").values()].length },
  });
  const migrated = defineMachine({
    version: 2,
    previous: first,
    state: { rows: table<number, string>() },
    migrate() {},
    commands: {},
    queries: { count: ({ rows }) => rows.size },
  });
  await using cluster = await TestCluster.start({ machines: { crm: first } });
  await Promise.all([1, 2].map(() => cluster.node(1).machines.crm.add()));
  for (const [crm, reason] of [
    [indexed, "index byPhone of table rows cannot be built"],
    [migrated, "table rows of machine crm is not migrated"],
  ] as const) {
    await cluster.deploy(1, { crm }, { expose: { crm: ["count"] } });
    const count = Reflect.get(cluster.connect({}, [1]).queries.crm, "count");
    const detail = expect.stringContaining(reason);
    await expect(count()).rejects.toMatchObject({ code: "TSO_NOT_ACTIVE", detail });
  }
});

test("a stop at the time limit is recognised by its stored message or by its cause", () => {
  const stored = "spin was rolled back: it was stopped after running for 10000 ms";
  expect(conceal(new OracleError("TSO_COMMAND_FAILED", stored)).detail).toContain("10000 ms");
  const cause = new OracleError("TSO_DEADLINE", SECRET);
  const { detail } = conceal(new OracleError("TSO_COMMAND_FAILED", SECRET, { cause }));
  expect(detail).toContain("time limit");
  expect(detail).not.toContain(SECRET);
});

test("the application's own refusals pass unchanged, and are not logged", async () => {
  await using started = await start();
  const { remote, warnings } = started;
  const detail = `taken: ${SECRET}`;
  const refusal = { code: "unique-violation", data: SECRET };
  await expect(remote.machines.crm.decline()).rejects.toMatchObject({ detail, refusal });
  await expect(remote.queries.crm.deny()).rejects.toMatchObject({ detail });
  expect(warnings.join()).not.toContain(SECRET);
});
