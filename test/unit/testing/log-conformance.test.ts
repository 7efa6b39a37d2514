/**
 * Runs the conformance suite for logs on logs that break one rule each: the right test must fail.
 */
import { once } from "node:events";
import { setImmediate as turn } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { decodeUtf8Strict, encodeUtf8, isBytes } from "../../../src/lib/base/encoding/bytes.ts";
import { type Epoch, epoch } from "../../../src/lib/base/epoch.ts";
import { slot } from "../../../src/lib/base/ids.ts";
import type { Leadership, ProposalOutcome, ReplicatedLog, StateMachine } from "../../../src/log.ts";
import { type Ballot, epochOf } from "../../../src/paxos/core/model/ballot.ts";
import type { PaxosNode } from "../../../src/paxos/node/node.ts";
import { logConformance } from "../../../src/testing/conformance/log.ts";
import type { MakeLogs } from "../../../src/testing/conformance/log-hooks.ts";
import { type PaxosLogsOptions, paxosLogs } from "../../support/paxos/paxos-logs.ts";
import type { Mistake } from "../../support/stream-adapter.ts";
import { MISTAKES, makeAsInGuide } from "./guide-sample.ts";

interface Violation extends PaxosLogsOptions {
  /** The test of the suite that must fail. */
  readonly test: string;
  /** What its failure must say. */
  readonly says: RegExp;
}

const EMPTY = new Uint8Array();
const NOT_APPLIED: ProposalOutcome = { type: "not-applied", reason: "aborted" };

/** The log with some of its methods replaced. */
function but(log: ReplicatedLog, replaced: Partial<ReplicatedLog>): ReplicatedLog {
  return {
    propose: (command, options) => log.propose(command, options),
    barrier: (options) => log.barrier(options),
    confirm: (asked) => log.confirm(asked),
    leadership: (options) => log.leadership(options),
    ...replaced,
  };
}

function machineBut(machine: StateMachine, replaced: Partial<StateMachine>): StateMachine {
  return {
    apply: (command, at) => machine.apply(command, at),
    capture: () => machine.capture(),
    stage: () => machine.stage(),
    ...replaced,
  };
}

async function* mapped(
  events: AsyncIterable<Leadership>,
  change: (leadership: Leadership) => Leadership,
): AsyncGenerator<Leadership> {
  for await (const leadership of events) yield change(leadership);
}

function aborted(signal: AbortSignal | undefined): Promise<ProposalOutcome> {
  return new Promise((resolve) => signal?.addEventListener("abort", () => resolve(NOT_APPLIED)));
}

const VIOLATIONS: Readonly<Record<string, Violation>> = {
  "a node skips an entry now and then": {
    test: "applies the same entries in the same order on every node",
    says: /every node must apply the same entries in the same order, but at position \d+ node \d|has not applied that entry yet/,
    machineOf: (machine, node) =>
      machineBut(machine, {
        apply: (command, at) =>
          node === 1 && at.slot % 10 === 0 ? EMPTY : machine.apply(command, at),
      }),
  },
  "a proposal is recognised by its bytes": {
    test: "answers each proposal with its own entry, even if others have the same bytes",
    says: /each proposal must be answered with its own entry, but \d+ applied/,
    logOf: (log) => {
      const known = new Map<string | undefined, Promise<ProposalOutcome>>();
      return but(log, {
        propose: (command, options) => {
          const outcome = known.get(decodeUtf8Strict(command)) ?? log.propose(command, options);
          known.set(decodeUtf8Strict(command), outcome);
          return outcome;
        },
      });
    },
  },
  "a proposal gets the result of another entry": {
    test: "answers each proposal with its own entry, even if others have the same bytes",
    says: /with the result "(.*)", but apply\(\) returned "(?!\1")\d+: the same"/,
    machineOf: (machine) => {
      let last: Uint8Array = EMPTY;
      return machineBut(machine, {
        apply: (command, at) => {
          const before = last;
          last = machine.apply(command, at);
          return before;
        },
      });
    },
  },
  "the command is read after propose() has returned": {
    test: "copies the command",
    says: /command that was applied after its bytes were overwritten .*: expected .as it was., got .x+./,
    logOf: (log) =>
      but(log, { propose: (command, options) => turn().then(() => log.propose(command, options)) }),
  },
  "a command that is a text is refused without an error": {
    test: "rejects a command that is not a Uint8Array, and continues",
    says: /must reject with TSO_INVALID_ARGUMENT, but it resolved/,
    logOf: (log) =>
      but(log, {
        propose: async (command, options) =>
          isBytes(command)
            ? log.propose(command, options)
            : { type: "not-applied", reason: "too-large" },
      }),
  },
  "propose() ignores its signal": {
    test: "does not apply a command whose signal was aborted before propose()",
    says: /got \[ 'applied', false \]/,
    logOf: (log) =>
      but(log, { propose: (command, options) => log.propose(command, { epoch: options?.epoch }) }),
  },
  "every aborted command is reported as not applied": {
    test: "reports an aborted command as not applied only if it never will be",
    says: /as not applied, but it was applied|was aborted after a node had applied it/,
    logOf: (log) =>
      but(log, {
        propose: (command, options) =>
          Promise.race([log.propose(command, { epoch: options?.epoch }), aborted(options?.signal)]),
      }),
  },
  "propose() ignores its epoch": {
    test: "appends a command that names an epoch only while this node leads with it",
    says: /proposal for epoch \d+ while node \d leads with epoch \d+: .*, got 'applied'/,
    logOf: (log) =>
      but(log, {
        propose: (command, options) => log.propose(command, { signal: options?.signal }),
      }),
  },
  "a follower refuses a command and forwards it all the same": {
    test: "refuses proposals at a follower, forwards none, and names the leader",
    says: /as not applied, but it was applied/,
    logOf: forwarding((refused) => refused),
  },
  "a follower forwards commands": {
    test: "refuses proposals at a follower, forwards none, and names the leader",
    says: /proposal at a follower .*got \{ type: 'applied'/,
    logOf: forwarding((_, forwarded) => forwarded),
  },
  "a follower does not say who leads": {
    test: "refuses proposals at a follower, forwards none, and names the leader",
    says: /proposal at a follower .*expected \{.* leader: \d \}, got/,
    logOf: (log) =>
      but(log, {
        propose: async (command, options) => {
          const outcome = await log.propose(command, options);
          return outcome.type === "not-applied"
            ? { type: "not-applied", reason: outcome.reason }
            : outcome;
        },
      }),
  },
  "a barrier asks no other node": {
    test: "has everything decided before a barrier once that resolves, on every node",
    says: /was decided before barrier\(\) was called at node \d/,
    logOf: (log) => but(log, { barrier: async () => undefined }),
  },
  "barrier() ignores its signal": {
    test: "rejects an aborted barrier with the reason of its signal",
    says: /must reject with the reason of the signal, but it resolved/,
    logOf: (log) => but(log, { barrier: () => log.barrier() }),
  },
  "a leader confirms every epoch": {
    test: "confirms the epoch with which it leads, and no other",
    says: /confirm\(\d+\) while node \d leads with epoch \d+: expected false, got true/,
    logOf: (log) => but(log, { confirm: async () => log.confirm(log.status().epoch ?? epoch(0n)) }),
  },
  "a barrier applies an entry": {
    test: "applies no entry for a barrier or a confirmation",
    says: /50 calls of each applied \d+ entries/,
    logOf: (log) =>
      but(log, { barrier: async () => void (await log.propose(encodeUtf8("a barrier"))) }),
  },
  "one barrier in ten applies an entry": {
    test: "applies no entry for a barrier or a confirmation",
    says: /50 calls of each applied 5 entries/,
    logOf: (log) => {
      let barriers = 0;
      return but(log, {
        barrier: async () => {
          if (++barriers % 10 === 0) await log.propose(encodeUtf8("a barrier"));
          await log.barrier();
        },
      });
    },
  },
  "a subscriber is not told the current leadership first": {
    test: "reports the current leadership first, to any number of subscribers",
    says: /first leadership .*, got \{ role: 'unknown' \}/,
    logOf: (log) =>
      but(log, {
        leadership: async function* (options) {
          yield { role: "unknown" };
          yield* log.leadership(options);
        },
      }),
  },
  "there can be only one subscriber at a time": {
    test: "reports the current leadership first, to any number of subscribers",
    says: /there is a subscriber already/,
    logOf: (log) => {
      let isTaken = false;
      return but(log, {
        leadership: (options) => {
          if (isTaken) throw new Error("there is a subscriber already");
          isTaken = true;
          return log.leadership(options);
        },
      });
    },
  },
  "an aborted subscription does not end": {
    test: "ends the subscription whose signal is aborted, and no other",
    says: /leadership\(\) must end when its signal is aborted/,
    logOf: (log) => but(log, { leadership: () => log.leadership() }),
  },
  "membersWithoutChannel() names no node": {
    test: "names this node among those that lack a channel",
    says: /membersWithoutChannel\(\) must list this node/,
    logOf: (log) => but(log, { membersWithoutChannel: () => [] }),
  },
  "a closed log says that it does not lead": {
    test: "settles open proposals when it is closed, and applies none after",
    says: /got \[ 'not-applied', 'not-leader' \]/,
    logOf: (log) =>
      but(log, {
        propose: async (command, options) => {
          const outcome = await log.propose(command, options);
          return outcome.type === "not-applied"
            ? { type: "not-applied", reason: "not-leader" }
            : outcome;
        },
      }),
  },
  "a throw of apply() is ignored": {
    test: "stops when apply() throws",
    says: /on which apply\(\) fails .* must not be reported as applied/,
    machineOf: (machine) =>
      machineBut(machine, {
        apply: (command, at) => {
          try {
            return machine.apply(command, at);
          } catch {
            return EMPTY;
          }
        },
      }),
  },
  "a missing result of apply() is taken for an empty one": {
    test: "stops when apply() returns no bytes",
    says: /on which apply\(\) fails .* must not be reported as applied/,
    machineOf: (machine) =>
      machineBut(machine, { apply: (command, at) => machine.apply(command, at) ?? EMPTY }),
  },
  "all leaders have the same epoch": {
    test: "raises the epoch with each change of leader",
    says: /both report epoch 5|epochs must rise/,
    logOf: (log) =>
      but(log, {
        leadership: (options) =>
          mapped(log.leadership(options), (leadership) =>
            leadership.role === "leader" ? { ...leadership, epoch: epoch(5n) } : leadership,
          ),
      }),
  },
  "a leader accepts commands for every epoch that it ever led with": {
    test: "appends no command that names an earlier epoch, even if the same node led with it",
    says: /proposal for its earlier epoch \d+ while node \d leads with epoch \d+/,
    logOf: (log) => {
      const led = new Set<Epoch | undefined>();
      return but(log, {
        propose: (command, options) => log.propose(command, led.has(options?.epoch) ? {} : options),
        leadership: (options) =>
          mapped(log.leadership(options), (leadership) => {
            if (leadership.role === "leader") led.add(leadership.epoch);
            return leadership;
          }),
      });
    },
  },
  "a node reports that it leads as soon as it is elected": {
    test: "reports that a node leads only after it has applied all earlier entries",
    says: /it reported epoch \d+ and then applied entry \d+ of epoch \d+/,
    logOf: (log) => but(log, { leadership: () => asElected(log) }),
  },
  "a slow subscriber gets every change, one after the other": {
    test: "gives a slow subscriber the newest leadership",
    says: /received epoch \d+ when node \d knew of epoch \d+/,
    logOf: (log) => but(log, { leadership: () => queued(log.leadership()) }),
  },
  "a later leader's entry in the same slot is taken for the proposal": {
    test: "does not mistake an entry of a later leader for its own proposal",
    says: /reported entry \d+ as its own, but that entry is/,
    logOf: (log) =>
      but(log, {
        propose: async (command, options) => {
          const outcome = await log.propose(command, options);
          if (outcome.type !== "not-applied" || outcome.reason !== "superseded") return outcome;
          await log.barrier();
          return {
            type: "applied",
            slot: slot(log.status().appliedThrough ?? 0),
            epoch: epoch(0n),
            result: EMPTY,
          };
        },
      }),
  },
  "a deposed leader reports its open proposals as not applied": {
    test: "reports a command as not applied only if no later leader applies it",
    says: /as not applied, but it was applied/,
    logOf: (log) =>
      but(log, {
        propose: (command, options) => Promise.race([log.propose(command, options), deposed(log)]),
      }),
  },
  "a leader confirms without asking its peers": {
    test: "confirms no epoch after another leader was elected, even if this node does not know",
    says: /confirm\(\d+\), called after epoch \d+ had begun: expected false, got true/,
    logOf: (log) => but(log, { confirm: async (asked) => log.status().epoch === asked }),
  },
  "a confirmation joins a quorum round that has begun already": {
    test: "answers no confirmation with a quorum round that began before it",
    says: /confirm\(\d+\), called after epoch \d+ had begun: expected false, got true/,
    logOf: (log) => {
      const checks = new Map<Epoch, Promise<boolean>>();
      return but(log, {
        confirm: (asked) => {
          const check = checks.get(asked) ?? log.confirm(asked).finally(() => checks.delete(asked));
          checks.set(asked, check);
          return check;
        },
      });
    },
  },
  "a barrier at a leader asks no other node": {
    test: "has everything that was decided while a node was isolated after a barrier there",
    says: /at the isolated leader, .*, but it had applied entries through/,
    logOf: (log) =>
      but(log, {
        barrier: async (options) =>
          log.status().epoch === undefined ? log.barrier(options) : undefined,
      }),
  },
  "an appended proposal cannot be aborted": {
    test: "settles an aborted proposal that cannot be decided",
    says: /a proposal must settle when its signal is aborted/,
    logOf: (log) =>
      but(log, { propose: (command, options) => log.propose(command, { epoch: options?.epoch }) }),
  },
  "a snapshot is restored with each chunk twice": {
    test: "brings a node up to date that was isolated for long",
    says: /must be restored from the chunks of one snapshot in order/,
    machineOf: (machine) =>
      machineBut(machine, {
        stage: () => {
          const sink = machine.stage();
          return {
            write: async (chunk) => {
              await sink.write(chunk);
              await sink.write(chunk);
            },
            finish: () => sink.finish(),
            discard: () => sink.discard(),
          };
        },
      }),
  },
  "a restarted node skips the first entries": {
    test: "keeps every applied entry through a loss of power",
    // If a node restarts from a later snapshot than another, they skip different entries.
    says: /as applied 1 times, but it was applied 0 times|must apply the same entries/,
    machineOf: (() => {
      let starts = 0;
      return (machine: StateMachine) => {
        starts += 1;
        let forgets = starts > 3 ? 5 : 0;
        return machineBut(machine, {
          apply: (command, at) => (forgets-- > 0 ? EMPTY : machine.apply(command, at)),
        });
      };
    })(),
  },
};

/** Proposes at all nodes what a follower refuses. `answer` chooses the outcome that it returns. */
function forwarding(
  answer: (refused: ProposalOutcome, forwarded: ProposalOutcome) => ProposalOutcome,
): (log: PaxosNode) => ReplicatedLog {
  const nodes: PaxosNode[] = [];
  return (log) => {
    nodes.push(log);
    return but(log, {
      propose: async (command, options) => {
        const refused = await log.propose(command, options);
        if (refused.type !== "not-applied" || refused.reason !== "not-leader") return refused;
        const forwarded = await Promise.all(nodes.map((node) => node.propose(command, options)));
        return answer(refused, forwarded.find(({ type }) => type === "applied") ?? refused);
      },
    });
  };
}

async function* asElected(log: PaxosNode): AsyncGenerator<Leadership> {
  let reported: string | undefined = "nothing";
  for (let status = log.status(); status.role !== "stopped"; status = log.status()) {
    const leads = status.role === "leader" ? status.ballot : undefined;
    if (leads !== reported) {
      yield leads === undefined
        ? { role: "unknown" }
        : { role: "leader", epoch: epochOf(ballotOf(leads)) };
    }
    reported = leads;
    await turn();
  }
}

function ballotOf(text: string): Ballot {
  const [round = 0, prio = 0, node = 0] = text.split(".").map(Number);
  return { round, prio, node } as Ballot;
}

async function* queued(events: AsyncIterable<Leadership>): AsyncGenerator<Leadership> {
  const queue: Leadership[] = [];
  let isOver = false;
  void (async () => {
    for await (const leadership of events) queue.push(leadership);
    isOver = true;
  })();
  while (!isOver || queue.length > 0) {
    const next = queue.shift();
    if (next === undefined) await turn();
    else yield next;
  }
}

async function deposed(log: PaxosNode): Promise<ProposalOutcome> {
  const { epoch: own } = log.status();
  for await (const leadership of log.leadership()) {
    if (leadership.role !== "leader" || leadership.epoch !== own) break;
  }
  return { type: "not-applied", reason: "not-leader" };
}

function findInGuide(part: string, mistake?: Mistake) {
  return logConformance(makeAsInGuide(mistake)).find(({ name }) => name.includes(part));
}

describe("with the guide's sample", () => {
  describe("an adapter that confirms by a marker", () => {
    for (const { name, run } of logConformance(makeAsInGuide())) test(name, run);
  });

  test.each(Object.entries(MISTAKES))("an adapter that %s fails", async (mistake, [part, says]) => {
    await expect(findInGuide(part, mistake as Mistake)?.run()).rejects.toThrow(says);
  });
});

describe("the suite fails if", () => {
  for (const [violation, { test: name, says, ...options }] of Object.entries(VIOLATIONS)) {
    test(violation, async () => {
      const found = logConformance(paxosLogs(options)).find((each) => each.name === name);
      await expect(found?.run(), name).rejects.toThrow(says);
    });
  }

  test("every test of the suite has found a broken log", () => {
    const names = logConformance(paxosLogs()).map(({ name }) => name);
    expect(
      new Set([
        ...Object.values(VIOLATIONS).map(({ test: name }) => name),
        ...Object.values(MISTAKES).map(([part]) => findInGuide(part)?.name),
      ]),
    ).toEqual(new Set(names));
  });
});

test("a test that lacks a hook is skipped, and otherwise fails or warns", async () => {
  const make: MakeLogs = async (machineOf) => {
    const { logs, close, cleanUp } = await paxosLogs({ nodes: 1 })(machineOf);
    return { logs, close, cleanUp };
  };
  for (const { name, needs, run } of logConformance(make)) {
    if (needs === undefined) continue;
    const reason = `this test needs \`${needs}\``;
    const skipped: string[] = [];
    await run({ skip: (message) => skipped.push(message) });
    expect(skipped, name).toEqual([expect.stringContaining(reason)]);
    if (["compact", "loseReply", "refuses"].includes(needs)) {
      const [[warning]] = await Promise.all([once(process, "warning"), run()]);
      expect(warning.message).toContain(name);
    } else {
      await expect(run(), name).rejects.toThrow(reason);
    }
  }
});
