import { expect, test } from "vitest";
import { defineMachine } from "../../../../src/app/index.ts";
import { encodeRecord } from "../../../../src/backends/host-log/record.ts";
import { channel, takeBlocks } from "../../../../src/index.ts";
import { countTo, issue, LEDGER, ledger, Pods } from "./pods.ts";

test("a result comes from the replicated session, whatever the outcome of its proposal", async () => {
  using pods = new Pods();
  const { log, machines, read } = await pods.start({ ledger });
  await machines.ledger.issue("first");
  const propose = log.propose.bind(log);
  let rounds = 0;
  log.propose = async (entry, options) => {
    if (!Buffer.from(entry).includes("defined-ledger")) return propose(entry, options);
    // Only every second round reaches the log, and the leader never learns which.
    if (++rounds % 2 === 0) await propose(entry, options);
    return { type: "unknown", reason: "deadline" };
  };
  expect([await machines.ledger.issue("a"), await machines.ledger.issue("b")]).toEqual([2, 3]);
  expect(rounds).toBe(4);
  expect(await read((views) => views.ledger.invoices.size)).toBe(3);
});

test("calls apply once and in order through a relay that loses, repeats, delays and throws", async () => {
  using pods = new Pods();
  const { prng } = pods.hosts;
  const leader = await pods.start({ ledger });
  const follower = await pods.start({ ledger });
  const { relay } = follower.log;
  const send = relay.send.bind(relay);
  relay.send = (message) => {
    for (let copies = prng.below(3); copies > 0; copies--) {
      void pods.pass(prng.pick([0, 50, 3_000])).then(() => send(message));
    }
    if (prng.chance(0.2)) throw new Error("the connection was reset");
    return true;
  };
  const results = countTo(40).map((n) =>
    pods.pass(30 * n).then(() => follower.machines.ledger.issue("a")),
  );
  expect(await Promise.all(results)).toEqual(countTo(40));
  await pods.pass(4_000);
  expect(await leader.machines.ledger.issue("last")).toBe(41);
  expect(pods.events).toContain("relay-failed");
});

test("a message of a process that ended long ago does not run again", async () => {
  using pods = new Pods();
  const leader = await pods.start({ ledger });
  const ended = await pods.start({ ledger });
  await ended.machines.ledger.issue("a");
  await ended.close();
  const messages = pods.records.flatMap(({ body }) =>
    body.type === "messages" ? body.messages : [],
  );
  await pods.pass(40_000);
  await leader.log.compact();
  const successor = await pods.start({ ledger });
  await successor.log.lead();
  await leader.log.barrier();
  expect(messages.map((message) => leader.log.relay.send(message))).toContain(true);
  expect(await leader.machines.ledger.issue("b")).toBe(2);
});

test.each([
  [false, "TSO_DEADLINE"],
  [true, "TSO_OUTCOME_UNKNOWN"],
  [undefined, "TSO_OUTCOME_UNKNOWN"],
])("if the relay returns %s, a call without a result fails with %s", async (returned, code) => {
  using pods = new Pods();
  await pods.start({ ledger });
  const { log, machines } = await pods.start({ ledger });
  log.relay.send = () => returned as boolean;
  await expect(machines.ledger.issue("a", { deadlineMs: 500 })).rejects.toMatchObject({ code });
});

test("a faulty command fails alone, and takes no number", async () => {
  using pods = new Pods();
  const faulty = defineMachine({
    ...LEDGER,
    commands: {
      issue,
      crash(state, _: undefined, tx) {
        throw new RangeError(`invoice ${issue(state, "crash", tx)}`);
      },
      stray(state, _: undefined, tx) {
        void Promise.reject(new Error(`invoice ${issue(state, "stray", tx)}`));
      },
    },
  });
  await pods.start({ faulty });
  const calls = (await pods.start({ faulty })).machines.faulty;
  const code = "TSO_COMMAND_FAILED";
  await expect(calls.crash(undefined)).rejects.toMatchObject({
    code,
    cause: expect.any(RangeError),
  });
  await expect(calls.stray(undefined)).rejects.toMatchObject({ code });
  expect(await calls.issue("a")).toBe(1);
});

test("an endless loop is stopped in its first run, even on a busy leader", async () => {
  using pods = new Pods();
  pods.hasTimeLimit = true;
  const faulty = defineMachine({
    ...LEDGER,
    commands: {
      issue,
      loop(state, _: undefined, tx) {
        issue(state, "loop", tx);
        // The bound only ends the test if the time limit is missing.
        for (const until = performance.now() + 8_000; performance.now() < until;);
      },
    },
  });
  const leader = await pods.start({ faulty });
  const calls = leader.machines.faulty;
  // These rounds follow each other faster than a supervisor enforces optional limits.
  for (const _ of countTo(40)) await calls.issue("a");
  await expect(calls.loop(undefined)).rejects.toMatchObject({
    code: "TSO_COMMAND_FAILED",
    message: expect.stringContaining("1500 ms"),
  });
  expect(await calls.issue("a")).toBe(41);
  expect(leader.listProblems()).toEqual([expect.stringMatching(/loop.*suspension/)]);
});

test("an endless loop runs once, although its node resends it behind other calls", async () => {
  using pods = new Pods();
  pods.hasTimeLimit = true;
  let runs = 0;
  // Virtual time does not pass while a command runs, so each run moves the clock.
  const { timers } = pods.hosts;
  const now = timers.now.bind(timers);
  Object.assign(timers, { now: () => now() + 1_500 * runs });
  const loop = () => {
    runs += 1;
    for (const until = performance.now() + 8_000; performance.now() < until;);
  };
  const faulty = defineMachine({ ...LEDGER, commands: { issue, loop } });
  let receive = (_: Uint8Array): void => undefined;
  await pods.start(
    { faulty },
    {
      alter({ relay }) {
        relay.listen = (listener) => {
          receive = listener;
        };
      },
    },
  );
  const { machines, log } = await pods.start({ faulty });
  // The resent copy reaches the leader while it appends its round.
  log.relay.send = (message) => {
    receive(message);
    return true;
  };
  await machines.faulty.issue("first");
  pods.appendMs = 200;
  const ahead = countTo(3).map(() => machines.faulty.issue("a"));
  await expect(machines.faulty.loop(undefined)).rejects.toThrow(/TSO_COMMAND_FAILED/);
  expect(await Promise.all(ahead)).toEqual([2, 3, 4]);
  expect(runs).toBe(1);
});

test("a result waits until a new consumer's starting point is stored", async () => {
  using pods = new Pods();
  await pods.start({ ledger });
  const job = await pods.start({ ledger });
  await job.machines.ledger.issue("before");
  // The consumer needs a barrier before it can store its starting point, which calls do not.
  const barrier = job.log.barrier.bind(job.log);
  job.log.barrier = () => pods.pass(500).then(() => barrier());
  job.consume("ledger", "publisher", () => undefined, { from: "now" });
  await job.machines.ledger.issue("after");
  // The process exits as soon as it has the result.
  await job.log.close();

  const restarted = await pods.start({ ledger });
  await restarted.log.lead();
  const keys: unknown[] = [];
  restarted.consume("ledger", "publisher", ({ writes }) => keys.push(writes[0]?.key), {
    from: "now",
  });
  await pods.pass(2_000);
  expect(keys).toEqual([2]);
});

test("a command may take a number and write nothing", async () => {
  using pods = new Pods();
  const counter = defineMachine({
    state: {},
    commands: { take: (_, key: string, tx) => tx.nextNumber(key) },
  });
  const first = await pods.start({ counter });
  expect(await first.machines.counter.take("a")).toBe(0n);
  await first.close();
  const second = await pods.start({ counter });
  expect(await second.machines.counter.take("a")).toBe(1n);
});

test("processes with one ID overlap, and each receives its own results", async () => {
  using pods = new Pods();
  const nodes = [];
  const numbers = [];
  for (const node of [1, 2, 2, 1]) {
    nodes.push(await pods.start({ ledger }, { node }));
    for (const { machines } of nodes) numbers.push(await machines.ledger.issue("a"));
  }
  expect(numbers).toEqual(countTo(10));
});

test("machines that share a sequence take turns, and void no round", async () => {
  using pods = new Pods();
  const { machines } = await pods.start({ a: ledger, b: ledger });
  const take = async (name: "a" | "b") => {
    const numbers = [];
    while (numbers.length < 4) numbers.push(await machines[name].issue(name));
    return numbers;
  };
  expect(await Promise.all([take("a"), take("b")])).toEqual([
    [1, 3, 5, 7],
    [2, 4, 6, 8],
  ]);
  expect(pods.events).toEqual([]);
});

test("a call runs again if something else takes its number first", async () => {
  using pods = new Pods();
  const { machines, log } = await pods.start({ ledger });
  await machines.ledger.issue("a");
  const rival = channel(log, "oracle").propose(takeBlocks({ key: "invoices", count: 1 }));
  expect(await machines.ledger.issue("b")).toBe(3);
  expect(await rival).toMatchObject({ type: "applied" });
  expect(pods.events).toEqual(["sequence-shared"]);
});

test("the leader receives only the messages of its own epoch and generation", async () => {
  using pods = new Pods();
  const { hosts } = pods;
  const before = await hosts.start({ init: true });
  await before.issue("a");
  const snapshot = await before.log.backup();
  await before.log.close();
  await hosts.replaceStorage();
  await hosts.recover({ snapshot, sequences: { receipts: 5n } });
  const leader = await hosts.start();
  await leader.log.lead();
  const follower = await hosts.start();
  const received: string[] = [];
  leader.log.relay.listen((message) => received.push(Buffer.from(message).toString()));
  follower.log.relay.listen(() => received.push("on a follower"));
  follower.log.relay.send(Buffer.from("current"));
  await follower.log.barrier();
  for (const sent of pods.records.filter(({ body }) => body.type === "messages")) {
    const carry = (text: string) => ({ type: "messages", messages: [Buffer.from(text)] }) as const;
    const seen = { ...sent.seen, epoch: sent.seen.epoch - 1 };
    await hosts.backend.append(encodeRecord({ ...sent, seen, body: carry("old epoch") }));
    await hosts.backend.append(
      encodeRecord({ ...sent, writer: "old", body: carry("old generation") }),
    );
  }
  await leader.log.barrier();
  expect(received).toEqual(["current"]);
});

test("the largest inputs and effects fit into entries of the default size", async () => {
  using pods = new Pods();
  const large = defineMachine({
    ...LEDGER,
    commands: {
      copy({ invoices }, ref: string) {
        for (const key of countTo(4)) invoices.set(key, { ref });
        return ref.length;
      },
    },
  });
  await pods.start({ large });
  const { machines } = await pods.start({ large });
  const sizes = [131_000, 262_000, 262_000, 262_000];
  expect(await Promise.all(sizes.map((size) => machines.large.copy("x".repeat(size))))).toEqual(
    sizes,
  );
  const largest = Math.max(...pods.hosts.log.entries.map(({ bytes }) => bytes.length));
  expect(largest).toBeLessThanOrEqual(512 * 1024);
});

test("an unreadable message is dropped", async () => {
  using pods = new Pods();
  const leader = await pods.start({ ledger });
  const follower = await pods.start({ ledger });
  follower.log.relay.send(Buffer.from("not an offer"));
  expect(await follower.machines.ledger.issue("a")).toBe(1);
  expect(leader.log.status().role).toBe("leader");
});
