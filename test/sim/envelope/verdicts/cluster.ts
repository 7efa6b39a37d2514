/** Runs the ledger and the oracle on a `NodeWorld`, and records what happens in a `History`. */
import { type Channel, channel } from "../../../../src/envelope/channel.ts";
import { envelope } from "../../../../src/envelope/envelope.ts";
import { entryOutcomeCodec } from "../../../../src/envelope/frame.ts";
import { messageOf, OracleError } from "../../../../src/lib/base/errors.ts";
import type { StateMachine } from "../../../../src/log.ts";
import { blockStarts, takeBlocks } from "../../../../src/oracle/blocks.ts";
import { commandCodec } from "../../../../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../../src/oracle/rules/machine.ts";
import type { PaxosNode } from "../../../../src/paxos/node/node.ts";
import type { LogStorage } from "../../../../src/paxos/storage/log-storage.ts";
import { addressOf, NodeWorld } from "../../../support/paxos/node-world.ts";
import type { Case } from "./cases.ts";
import { History, Life } from "./history.ts";
import { decode, encode, Ledger, type Order, type Release } from "./ledger.ts";

const NUMBER = { channel: "oracle", command: takeBlocks({ key: "invoices", count: 1 }) };

export interface Member {
  readonly life: Life;
  readonly node: PaxosNode;
  readonly storage: LogStorage;
  readonly ledger: Ledger;
  readonly log: Channel;
  phase: "running" | "closing" | "down" | "stopped";
}

export interface Stop {
  readonly life: Life;
  readonly error: unknown;
}

export type Answer =
  { readonly type: "invoice"; readonly number: number } | { readonly type: "invalid" | "retry" };

type Settings = Pick<Case, "nodes" | "delayMaxMs" | "snapshotEntries"> & {
  /** By default, a peer that is behind must fetch its entries. */
  readonly cacheBytes?: number;
};

export class Cluster {
  readonly world: NodeWorld;
  readonly history = new History();
  readonly stops: Stop[] = [];
  /** The number of orders that have been proposed and not yet answered. */
  inFlight = 0;
  readonly #drawn: Settings;
  /** The latest start of each node. */
  readonly #members = new Map<number, Member>();
  readonly #cutOff = new Set<number>();

  constructor(drawn: Settings) {
    this.#drawn = drawn;
    this.world = new NodeWorld(drawn.nodes, drawn.delayMaxMs);
  }

  get members(): readonly Member[] {
    return [...this.#members.values()];
  }

  /** A leader that is cut off may not know yet that it has a successor. */
  get leader(): Member | undefined {
    const leaders = this.members.filter((member) => isUp(member) && epochOf(member) !== undefined);
    return leaders.find(({ life }) => !this.#cutOff.has(life.id)) ?? leaders[0];
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.world.timers.after(ms, resolve));
  }

  /** A node that is not a founder joins the cluster. */
  async start(id: number, release: Release, reused?: Ledger): Promise<void> {
    const life = new Life(id, release);
    this.history.lives.push(life);
    const ledger = new Ledger(release, reused);
    const machine = envelope({ oracle: new OracleMachine(), ledger });
    this.#recordDecisions(machine, life);
    const init = !this.#members.has(id);
    const { nodes, snapshotEntries, cacheBytes = 0 } = this.#drawn;
    const core = { snapshotEntries, cacheBytes };
    const join = { through: this.world.ids.map(addressOf), address: addressOf(id) };
    const { node, storage } = await (id <= nodes
      ? this.world.start(id, { machine, core, init })
      : this.world.join(id, { machine, core, join }));
    const log = channel(node, "ledger");
    const member: Member = { life, node, storage, ledger, log, phase: "running" };
    this.#members.set(id, member);
    this.world.expectFailure(node).catch((error: unknown) => this.#onStopped(member, error));
  }

  /** The oracle has no limits, and grants no number, until a leader has taken it over. */
  async form(release: Release): Promise<void> {
    for (const id of this.world.ids) await this.start(id, release);
    const { node } = await this.world.leader();
    const epoch = await this.world.until("the leader has an epoch", () => node.status().epoch);
    const takeOver = commandCodec.encode({
      type: "take-over",
      epoch,
      now: 1_000,
      failoverAdvanceMs: 1_000,
      maxClockJumpMs: 0,
      limits: DEFAULT_LIMITS,
    });
    await channel(node, "oracle").propose(takeOver, { epoch });
  }

  crash(member: Member): void {
    this.#noteLost(member);
    this.#end(member, "down");
    this.world.crash(member.life.id);
    this.#noteLostMajorities(isUp);
  }

  /** A leader that is closed together with its followers is not excused by their departure. */
  async close(member: Member): Promise<void> {
    member.phase = "closing";
    await member.node.close();
    await member.node.done.catch(() => undefined);
    if (!isUp(member)) return;
    this.#end(member, "down");
    this.world.forget(member.life.id);
    this.#noteLostMajorities(({ phase }) => phase === "running");
  }

  setCutOff(id: number, isCutOff: boolean): void {
    if (isCutOff) this.#cutOff.add(id);
    else this.#cutOff.delete(id);
    for (const other of this.world.ids.filter((each) => each !== id)) {
      this.world.network.hold(addressOf(id), addressOf(other), !this.#areLinked(id, other));
    }
    if (isCutOff) this.#noteLostMajorities(isUp);
  }

  requestSnapshot({ node }: Member): void {
    node.snapshot({ deadlineMs: 3_000 }).catch(rethrowUnlessRefused);
  }

  /** Proposes an order to the leader once. */
  async send(order: Order): Promise<Answer> {
    const member = this.leader;
    const epoch = member && epochOf(member);
    if (member === undefined || epoch === undefined) return { type: "retry" };
    if (member.life.release.rule === "missing") return { type: "retry" }; // It would throw.
    const proposedAtMs = this.world.timers.now();
    this.history.onProposed(member.life, epoch);
    if (!this.#hasMajority(member)) this.#noteLost(member);
    this.inFlight += 1;
    const outcome = await member.log.proposeTogether([NUMBER], encode(order), { epoch });
    this.inFlight -= 1;
    // The object of a crashed node still settles its promises.
    if (!isUp(member) || !("result" in outcome)) return { type: "retry" };
    member.life.answeredThrough = member.node.status().appliedThrough ?? 0;
    if (epochOf(member) === epoch && this.#hasMajority(member)) {
      this.history.onAnsweredAsLeader(epoch, proposedAtMs);
    }
    const { number } = decode(outcome.result);
    return number === undefined ? { type: "invalid" } : { type: "invoice", number };
  }

  /** Observes the envelope, because a ledger without `check` is never shown a compound entry. */
  #recordDecisions(machine: StateMachine, life: Life): void {
    const apply = machine.apply.bind(machine);
    machine.apply = (entry, at) => {
      const result = apply(entry, at);
      if (life.endedAtMs !== undefined) return result;
      const outcome = entryOutcomeCodec.decode(result);
      if (outcome.type === "applied" && outcome.results.length === 1) return result;
      const start = outcome.type === "applied" ? blockStarts(outcome.results[0])[0] : undefined;
      const number = start === undefined ? undefined : Number(start);
      this.history.onDecided(life, at, { number, atMs: this.world.timers.now() });
      return result;
    };
  }

  #onStopped(member: Member, error: unknown): void {
    if (!isUp(member)) return;
    const { life } = member;
    this.stops.push({ life, error });
    life.stoppedOver = Number(/\bentry (\d+)/.exec(messageOf(error))?.[1]);
    this.#noteLost(member);
    this.#end(member, "stopped");
    this.world.forget(life.id);
    this.#noteLostMajorities(isUp);
  }

  #end(member: Member, phase: "down" | "stopped"): void {
    member.phase = phase;
    member.life.endedAtMs = this.world.timers.now();
    member.life.savedThrough = member.storage.snapshots().at(-1)?.slot ?? 0;
  }

  #noteLostMajorities(isAffected: (member: Member) => boolean): void {
    for (const member of this.members.filter(isAffected)) {
      if (!this.#hasMajority(member)) this.#noteLost(member);
    }
  }

  #noteLost({ life }: Member): void {
    this.history.onLost(life, this.world.timers.now());
  }

  /** A follower that is still catching up cannot help to decide an entry. */
  #hasMajority(leader: Member): boolean {
    const { decidedThrough = 0 } = leader.node.status();
    const supports = (other: Member): boolean =>
      other !== leader &&
      isUp(other) &&
      this.#areLinked(leader.life.id, other.life.id) &&
      (other.node.status().last ?? 0) >= decidedThrough;
    return this.#drawn.nodes === 1 || this.members.some(supports);
  }

  #areLinked(id: number, other: number): boolean {
    return !this.#cutOff.has(id) && !this.#cutOff.has(other);
  }
}

export function isUp({ phase }: Member): boolean {
  return phase === "running" || phase === "closing";
}

export function rethrowUnlessRefused(error: unknown): void {
  const codes = ["TSO_CLOSED", "TSO_DEADLINE", "TSO_NO_LEADER"];
  if (!(error instanceof OracleError && codes.includes(error.code))) throw error;
}

function epochOf({ node }: Member) {
  return node.status().epoch;
}
