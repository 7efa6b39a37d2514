/** Calls one node, and checks each answer at the moment when it is given. */
import assert from "node:assert/strict";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import type { ReplicatedLog } from "../../../../src/log.ts";
import type { PaxosNode } from "../../../../src/paxos/node/node.ts";
import type { FreshSnapshot } from "../../../../src/paxos/node/snapshots/fresh-snapshot.ts";
import { DiskCrashed } from "../../../../src/testing/faulty-disk.ts";
import type { Proposal } from "./history.ts";
import { decodeChunk, type Probe, type Surroundings } from "./probe.ts";

const BACKUP_DEADLINE_MS = 200;

export class Caller {
  readonly node: PaxosNode;
  readonly probe: Probe;
  /** The epoch under which the node reports that it leads. */
  epoch: Epoch | undefined;
  readonly #around: Surroundings;
  #signal: AbortSignal | undefined;

  constructor(around: Surroundings, node: PaxosNode, probe: Probe) {
    this.#around = around;
    this.node = node;
    this.probe = probe;
  }

  async watchLeadership(): Promise<void> {
    for await (const leadership of this.node.leadership()) {
      this.epoch = leadership.role === "leader" ? leadership.epoch : undefined;
      if (this.epoch === undefined) continue;
      this.#around.history.onLeader(this.epoch, this.probe.commands.length);
    }
    this.epoch = undefined;
  }

  callAtRandom(): Promise<unknown> {
    const { prng } = this.#around;
    const draw = prng.below(100);
    if (draw < 50) {
      return this.propose(prng.pick([undefined, this.#drawEpoch()]), this.#drawSignal());
    }
    if (draw < 75) return this.read(this.#drawSignal());
    if (draw < 96) return this.#confirm(this.#drawEpoch());
    return draw < 99 ? this.#hold() : this.#backUp();
  }

  /** @returns the index of the command in the history, if its outcome is `applied` */
  async propose(
    epoch?: Epoch,
    signal?: AbortSignal,
    log: Pick<ReplicatedLog, "propose"> = this.node,
  ): Promise<number | undefined> {
    const { proposals, applied, reached } = this.#around.history;
    const command = String(proposals.size);
    const proposal: Proposal = { epoch };
    proposals.set(command, proposal);
    const bytes = this.#around.prng.chance(0.5) ? encodeUtf8(command) : Buffer.from(command);
    const wasAborted = signal?.aborted === true;
    const pending = log.propose(bytes, { epoch, signal });
    bytes.fill(0);
    const outcome = await pending;
    proposal.outcome = outcome;
    const { index } = proposal;
    assert(!wasAborted || outcome.type === "not-applied", "an aborted signal prevents a proposal");
    if (outcome.type !== "applied") {
      reached.add(`${outcome.type}: ${outcome.reason}`);
      assert(
        outcome.type === "unknown" || index === undefined,
        "a refused command was not applied",
      );
      return undefined;
    }
    reached.add("applied");
    assert(index !== undefined && index < this.probe.commands.length, "the node has applied it");
    assert.deepEqual({ command, slot: outcome.slot, epoch: outcome.epoch }, applied[index]);
    const [result] = new Uint32Array(new Uint8Array(outcome.result).buffer);
    assert(result === index, "a caller receives the result of its own command");
    return index;
  }

  /** @returns whether the barrier succeeded */
  async read(signal?: AbortSignal): Promise<boolean> {
    const { history } = this.#around;
    const { probe } = this;
    const calledAt = history.stamp();
    const count = history.applied.length;
    const wasBehind = probe.commands.length < count;
    try {
      await this.node.barrier({ signal });
    } catch (error) {
      if (!(error instanceof OracleError) && error !== signal?.reason) throw error;
      // "Reads after a barrier are linearizable": a barrier fails without a quorum.
      history.reached.add("barrier failed");
      return false;
    }
    if (wasBehind) history.reached.add("barrier waited");
    assert(probe.commands.length >= count, "a barrier waits for all that any node had applied");
    const isConfirmed = probe.readRepliedAt > calledAt || this.#hasQuorumSince(calledAt);
    assert(isConfirmed, "a barrier rests on replies that were sent after the call");
    return true;
  }

  checkState(): void {
    const { appliedThrough, role } = this.node.status();
    const { commands, stop } = this.probe;
    assert(stop !== "required" || role === "stopped", "a node stops after a failure");
    if (appliedThrough === undefined || role === "stopped") return;
    const expected = this.#around.history.commandsThrough(appliedThrough);
    assert.deepEqual(commands, expected, "a state holds the commands through its slot");
  }

  async #confirm(epoch: Epoch | undefined): Promise<void> {
    if (epoch === undefined) return;
    const { history, prng } = this.#around;
    const { newestEpoch } = history;
    const calledAt = history.stamp();
    const isConfirmed = await (prng.chance(0.9)
      ? this.node.confirm(epoch)
      : this.node.pause(epoch, 20, async () => true));
    history.reached.add(isConfirmed ? "confirmed" : "not confirmed");
    if (!isConfirmed) return;
    assert(epoch >= newestEpoch, "no later leadership precedes a confirmation");
    const hasQuorum = this.#hasQuorumSince(calledAt);
    assert(hasQuorum, "a confirmation rests on replies that were sent after the call");
  }

  /**
   * R6. A peer that replied before the call may have elected another leader since. A requested
   * change of members may have taken effect (M4), so the smallest such configuration counts.
   */
  #hasQuorumSince(calledAt: number): boolean {
    const peers = [...this.probe.echoedAt.values()].filter((sentAt) => sentAt > calledAt);
    return 2 * (peers.length + 1) > this.#around.history.fewestVoters;
  }

  #hold(): Promise<void> {
    const { history, prng, wait } = this.#around;
    return this.node.hold(async (propose) => {
      const { epoch } = this.node.status();
      if (epoch === undefined) return;
      const count = this.probe.commands.length;
      await wait(prng.below(20));
      const index = await this.propose(epoch, undefined, { propose });
      if (index === undefined) return;
      history.reached.add("hold");
      for (const { command } of history.applied.slice(count, index)) {
        // D4. A proposal with an unknown outcome may be decided at any later time.
        const outcome = history.proposals.get(command)?.outcome;
        assert(outcome?.type === "unknown", "only an abandoned proposal is applied during a hold");
      }
    });
  }

  async #backUp(): Promise<void> {
    const count = this.probe.commands.length;
    const snapshot = await this.#takeSnapshot();
    const commands = snapshot && (await this.#readSnapshot(snapshot));
    if (snapshot === undefined || commands === undefined) return;
    const { history } = this.#around;
    assert(commands.length >= count, "a requested snapshot holds all that the node had applied");
    assert.deepEqual(commands, history.commandsThrough(snapshot.slot));
    history.reached.add("backup");
  }

  /** Returns undefined after a failure that the contract of `PaxosNode.snapshot` allows. */
  async #takeSnapshot(): Promise<FreshSnapshot | undefined> {
    const { timers } = this.#around.world;
    const endsAt = timers.now() + BACKUP_DEADLINE_MS;
    const hasStarted = this.node.status().appliedThrough !== undefined;
    try {
      return await this.node.snapshot({ deadlineMs: BACKUP_DEADLINE_MS });
    } catch (error) {
      const code = error instanceof OracleError ? error.code : undefined;
      if (code === "TSO_CLOSED" || code === "TSO_STORAGE") return undefined;
      if (code === "TSO_DEADLINE" && timers.now() >= endsAt) return undefined;
      if (code === "TSO_NO_LEADER" && !hasStarted) return undefined;
      throw error;
    }
  }

  /** Returns undefined if the disk fails, or as `FreshSnapshot.chunks` allows. */
  async #readSnapshot({ slot, chunks }: FreshSnapshot): Promise<readonly string[] | undefined> {
    const ids = this.probe.listSnapshots(slot);
    const commands: string[] = [];
    try {
      for await (const chunk of chunks) commands.push(...decodeChunk(chunk));
      return commands;
    } catch (error) {
      if (error instanceof DiskCrashed) return undefined;
      if (!(error instanceof OracleError)) throw error;
      if (error.code === "TSO_STORAGE" || error.code === "TSO_CLOSED") return undefined;
      const left = this.probe.listSnapshots(slot);
      if (ids.some((id) => !left.includes(id))) return undefined;
      throw error;
    }
  }

  /** Returns the node's own epoch, or sometimes that of any leader so far. */
  #drawEpoch(): Epoch | undefined {
    const { history, prng } = this.#around;
    const any = history.applied[prng.below(history.applied.length + 1)]?.epoch;
    return prng.chance(0.75) ? (this.epoch ?? any) : any;
  }

  /** Signals are shared, and abort before the call, before or after its turn, or at a deadline. */
  #drawSignal(): AbortSignal | undefined {
    const { prng, world } = this.#around;
    if (prng.chance(0.6)) return undefined;
    if (prng.chance(0.25)) return this.#signal;
    const controller = new AbortController();
    const reason = prng.pick([ABORTED, TIMED_OUT]);
    const abort = (): void => controller.abort(reason);
    if (prng.chance(0.2)) queueMicrotask(abort);
    else world.timers.after(prng.next() * prng.pick([0, 10, 100]), abort);
    this.#signal = controller.signal;
    return this.#signal;
  }
}

const ABORTED = new DOMException("the caller gave up", "AbortError");
const TIMED_OUT = new DOMException("the deadline passed", "TimeoutError");
