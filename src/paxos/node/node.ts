/**
 * A node of the replicated log, which connects the pure replica to a disk, to peers and to a clock.
 * The node first becomes a member of a cluster (`bootstrap.ts`), and `runtime.ts` then runs it. A
 * node that can no longer trust its disk or its own state stops.
 */

import { Aborts } from "../../base/aborts.ts";
import { isBytes, kindOf } from "../../base/encoding/bytes.ts";
import type { Epoch } from "../../base/epoch.ts";
import { invalidOption, messageOf, OracleError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { InvariantViolation } from "../../base/invariant.ts";
import { withResolvers } from "../../base/resolvers.ts";
import { Watched } from "../../base/watched.ts";
import { runDetached } from "../../context.ts";
import type { Leadership, ProposalOutcome, ReplicatedLog } from "../../log.ts";
import { realTimers } from "../../timers.ts";
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import type { Configuration, Member, MemberChange } from "../core/model/configuration.ts";
import type { PaxosMessage } from "../core/model/messages.ts";
import type { Charter } from "../forming/charter.ts";
import { answerForming } from "../forming/forming.ts";
import type { FormingMessage } from "../forming/messages.ts";
import type { ChangeOutcome } from "../joining/admission.ts";
import type { PeerIdentity, PeerTransport, TransportReceiver } from "../transport/transport.ts";
import type { ReadFailure } from "../turn/actions.ts";
import { checkAddress } from "./address-check.ts";
import { Bootstrap } from "./bootstrap.ts";
import { type FreshSnapshot, takeSnapshot } from "./fresh-snapshot.ts";
import { findLeaderAfter, type TransferOutcome } from "./hand-over.ts";
import { Holds } from "./holds.ts";
import { clusterIdOf, createIdentity } from "./identity.ts";
import { LineageKeeper } from "./lineage-keeper.ts";
import { membersOf } from "./member-addresses.ts";
import { MemberChannels } from "./member-channels.ts";
import { type PaxosNodeOptions, type ResolvedNodeOptions, resolveNodeOptions } from "./options.ts";
import { Questions } from "./questions.ts";
import { Roster } from "./roster.ts";
import { dumpRun } from "./run-dump.ts";
import { Runtime } from "./runtime.ts";
import { SnapshotStore } from "./snapshot-store.ts";
import { buildStatus, type NodeStatus, snapshotWork } from "./status.ts";

/** The interval between log lines about snapshots in progress, in milliseconds. */
const PROGRESS_EVERY_MS = 5_000;
/** A process that reports this format can read the message `pause`. */
const PAUSE_FORMAT = 7;

/**
 * One node of a replicated log. Every node of the cluster applies the same commands in the same
 * order to its own copy of the state machine.
 *
 * @example
 * ```ts
 * const node = await PaxosNode.start({
 *   storage: await openWal({ directory: "/var/lib/app/log", node: 1 }),
 *   transport: grpcTransport({ listen: "10.0.0.1:7000" }),
 *   machine,
 *   peers: "1=10.0.0.1:7000,2=10.0.0.2:7000,3=10.0.0.3:7000",
 * });
 * const outcome = await node.propose(command);
 * ```
 */
export class PaxosNode implements ReplicatedLog {
  /**
   * Settles when the node has stopped. It resolves after `close()`, and rejects with the cause if
   * the node stopped because of a fault. After a rejection, exit the process: a write may still be
   * in flight, and the state in memory may be ahead of the disk. The directory is unlocked once
   * `close()` has returned.
   */
  readonly done: Promise<void>;
  readonly #settleDone: {
    readonly resolve: () => void;
    readonly reject: (fault: unknown) => void;
  };
  readonly #options: ResolvedNodeOptions;
  readonly #aborts = new Aborts();
  readonly #leadership = new Watched<Leadership>({ role: "unknown" });
  readonly #claim: PeerIdentity;
  readonly #channels: MemberChannels;
  readonly #lineage: LineageKeeper;
  readonly #roster: Roster;
  readonly #questions: Questions;
  readonly #holds: Holds;
  #transport: PeerTransport | undefined;
  /** Set until the disk belongs to a cluster. */
  #bootstrap: Bootstrap | undefined;
  /** Settles once the state machine is restored and the runtime has started. */
  #beginning: Promise<void> | undefined;
  #snapshots: SnapshotStore | undefined;
  #runtime: Runtime | undefined;
  #stopReporting: () => void = () => undefined;
  #fault: unknown;
  #closing: Promise<void> | undefined;
  /**
   * Keeps the process alive, as a server socket does. Otherwise a program that awaits this node
   * would exit whenever the node has no connection to a peer.
   */
  #keepAlive: NodeJS.Timeout | undefined;

  private constructor(options: ResolvedNodeOptions) {
    this.#options = options;
    this.#claim = createIdentity(options);
    this.#channels = new MemberChannels(this.#claim, options.logger);
    this.#lineage = new LineageKeeper(options);
    this.#roster = new Roster(options, (peers) => this.#transport?.setPeers(peers));
    this.#questions = new Questions(options, this.#roster, {
      configuration: () => this.#runtime && this.#configurationInForce(this.#runtime),
      leadership: () => this.#leadership.value,
      hasSpoken: (disk) => this.#channels.hasSpoken(disk),
      invite: (members) => this.#bootstrap?.invite(members) ?? false,
      change: (change) => this.changeMembers(change),
      handOver: async () => {
        const outcome = await this.transferLeadership();
        return outcome.type === "transferred" && outcome.leader !== this.node;
      },
    });
    this.#holds = new Holds({
      queuedMax: options.core.maxProposals,
      propose: (command, limits) => this.#append(command, limits),
      settled: () => this.#runtime?.proposalsSettled(),
      isLeading: () => !this.#isStopping && this.#runtime?.turn.replica.leading !== undefined,
    });
    const { promise, resolve, reject } = withResolvers<void>();
    this.#settleDone = { resolve, reject };
    this.done = promise;
    // An application that ignores `done` must not crash with an unhandled rejection.
    this.done.catch(() => undefined);
  }

  /**
   * Starts a node, and returns once it is listening for its peers. The node then forms a cluster
   * with them, or resumes as a member of the cluster that its disk belongs to. Use `leadership()`
   * to wait for the first leader. A running node keeps the process alive.
   *
   * @throws OracleError TSO_INVALID_OPTION if an option is out of range, the peer list cannot form
   * a cluster, or the listen address is not available. The storage is closed if the start fails.
   */
  static start(options: PaxosNodeOptions): Promise<PaxosNode> {
    return runDetached(() => PaxosNode.#open(options));
  }

  static async #open(options: PaxosNodeOptions): Promise<PaxosNode> {
    let node: PaxosNode | undefined;
    try {
      node = new PaxosNode(resolveNodeOptions(options));
      await node.#start();
      return node;
    } catch (error) {
      const closing =
        node === undefined
          ? options?.storage?.close?.()
          : node.#stop((transport) => transport.abandon());
      await closing?.catch(() => undefined); // the caller needs the first error
      throw error;
    }
  }

  async #start(): Promise<void> {
    this.#bootstrap = new Bootstrap(this.#options, {
      onEntered: (charter, introduction) => this.#begin(charter, introduction),
      onFault: (fault) => this.#onFault(fault),
    });
    const defaults = this.#options.transportDefaults;
    this.#transport = await this.#options.transport(this.#claim, this.#receiver(), defaults);
    // A simulated node may never be closed, and must not keep a test runner from exiting.
    if (this.#options.timers === realTimers) {
      this.#keepAlive = setInterval(() => undefined, 2 ** 30);
    }
    this.#bootstrap.start(this.#transport);
  }

  /** The id of this node, as recorded in its storage. */
  get node(): NodeId {
    return this.#options.storage.node;
  }

  /**
   * Proposes a command to the cluster. Only the leader accepts proposals. A follower does not
   * forward them: it returns `not-applied` with the leader's id.
   *
   * @param command is copied, so the caller may reuse the buffer immediately.
   * @param options With `epoch`, the command is appended only if this node leads under exactly that
   * epoch. Aborting `signal` stops the wait. The outcome is then `not-applied` if the command has
   * not been appended yet, and otherwise `unknown`, because it may still be applied.
   * @returns the outcome, even if the node stops in the meantime. There is no default timeout; pass
   * `AbortSignal.timeout(ms)` to set one.
   * @throws OracleError TSO_INVALID_ARGUMENT if `command` is not a Uint8Array, or if the state
   * machine refuses it.
   */
  async propose(
    command: Uint8Array,
    options: Parameters<ReplicatedLog["propose"]>[1] = {},
  ): Promise<ProposalOutcome> {
    warnOfUnknownOptions("propose", options, { epoch: true, signal: true });
    return this.#holds.propose(this.#copyCommand(command), options);
  }

  /**
   * Runs `work` with exclusive use of the log. Other proposals are queued, and `work` starts once
   * those in flight have settled. One that was aborted in flight may still be applied later. Holds
   * run in order of arrival, and the proposals queued during one are sent before the next.
   *
   * @param work must propose only with the function that it receives, or it waits for itself.
   * @internal
   */
  hold<T>(work: (propose: ReplicatedLog["propose"]) => Promise<T>): Promise<T> {
    return this.#holds.hold(() =>
      work(async (command, options) => this.#append(this.#copyCommand(command), options)),
    );
  }

  /** @throws OracleError TSO_INVALID_ARGUMENT if the command cannot be proposed. */
  #copyCommand(command: Uint8Array): Uint8Array {
    if (!isBytes(command)) {
      throw new OracleError(
        "TSO_INVALID_ARGUMENT",
        `the command is ${kindOf(command)}, and must be a Uint8Array`,
      );
    }
    const refusal = this.#options.machine.refuses?.(command);
    if (refusal !== undefined) throw new OracleError("TSO_INVALID_ARGUMENT", refusal);
    return new Uint8Array(command);
  }

  #append(
    command: Uint8Array,
    options: Parameters<ReplicatedLog["propose"]>[1] = {},
  ): Promise<ProposalOutcome> {
    if (this.#runtime !== undefined) return this.#runtime.propose(command, options);
    const reason = this.#isStopping ? "closed" : "not-leader";
    return Promise.resolve({ type: "not-applied", reason });
  }

  /**
   * Waits until this node's state machine has applied every command that was decided on any node
   * before the call. A barrier costs one round of messages and no log write, and also works on
   * followers. It changes nothing, so it is always safe to retry.
   *
   * @throws OracleError TSO_NO_LEADER if no leader confirmed the read in time, TSO_OVERLOADED if
   * too many reads are pending, or TSO_CLOSED if the node has stopped. If `signal` is aborted, the
   * call rejects with its reason.
   */
  async barrier(options: { readonly signal?: AbortSignal | undefined } = {}): Promise<void> {
    warnOfUnknownOptions("barrier", options, { signal: true });
    const { signal } = options;
    signal?.throwIfAborted();
    if (this.#runtime === undefined) {
      throw createReadError(this.#isStopping ? "closed" : "not-leader");
    }
    const failure = await this.#aborts.until(signal, this.#runtime.barrier(), () =>
      Promise.reject(signal?.reason),
    );
    if (failure !== undefined) throw createReadError(failure);
  }

  /**
   * Confirms with a quorum that this node still leads under `epoch`. This costs one round of
   * messages and no disk access.
   *
   * @returns true if no later leadership had begun at the time of the call; false if this node no
   * longer leads under `epoch`, or could not confirm it in time.
   */
  async confirm(epoch: Epoch): Promise<boolean> {
    return (await this.#runtime?.confirm(epoch)) ?? false;
  }

  /**
   * Runs `work`, which may block the event loop for up to `ms` (at most an hour), without losing
   * the leadership (rule E7). It starts once a quorum has the announcement. Members without format
   * 7 count towards that quorum, but do not wait. Pauses may overlap.
   *
   * @returns undefined, without running `work`, if this node cannot confirm that it leads `epoch`.
   * @internal
   */
  async pause<T>(epoch: Epoch, ms: number, work: () => Promise<T>): Promise<T | undefined> {
    return this.#runtime?.pause(epoch, ms, work);
  }

  /**
   * For how long another leader was last silent during a pause, and how long ago that ended.
   * @internal
   */
  get lastLeaderBlock(): { readonly ms: number; readonly agoMs: number } | undefined {
    return this.#runtime?.lastLeaderBlock;
  }

  /**
   * Yields the current leadership and then each change. A slow consumer receives only the newest
   * value. This node is reported as leader once it has applied all entries from earlier leaders.
   * The iteration ends when the node stops or `signal` is aborted.
   */
  leadership(
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): AsyncIterable<Leadership> {
    warnOfUnknownOptions("leadership", options, { signal: true });
    return this.#leadership.values(options.signal);
  }

  /**
   * Transfers leadership to another voter (rules T1 to T3), so that a leader can be stopped without
   * waiting for an election timeout. During the transfer, new proposals are `not-applied` with the
   * reason `transferring`. Earlier proposals are decided under the next leader, and their promises
   * still settle on this node.
   *
   * @param options `to` selects the voter that should lead. By default the voters are tried in
   * turn, beginning with the one that has the most complete log.
   */
  async transferLeadership(
    options: { readonly to?: NodeId | undefined } = {},
  ): Promise<TransferOutcome> {
    warnOfUnknownOptions("transferLeadership", options, { to: true });
    const before = this.#leadership.value;
    if (before.role !== "leader" || this.#runtime === undefined) {
      return { type: "not-transferred", reason: this.#isStopping ? "closed" : "not-leader" };
    }
    const failure = await this.#runtime.transfer(options.to);
    if (failure !== undefined) return { type: "not-transferred", reason: failure };
    return {
      type: "transferred",
      leader: await findLeaderAfter(before.epoch, this.#leadership, this.#options),
    };
  }

  /**
   * Changes the membership (rules M1 to M7). Changes run one at a time, and each adds or removes at
   * most one voter. Only the leader accepts a change, and it refuses one that would make the
   * cluster unavailable. For `set-address`, it first checks which node listens at the new address,
   * which takes up to 6 s. The promise settles once the change would survive the loss of the
   * leader.
   */
  async changeMembers(change: MemberChange): Promise<ChangeOutcome> {
    const runtime = this.#runtime;
    const transport = this.#transport;
    if (runtime?.turn.replica.state.role.type !== "leader" || transport === undefined) {
      return { type: "not-changed", reason: this.#isStopping ? "closed" : "not-leader" };
    }
    const inForce = this.#configurationInForce(runtime);
    if (change.type !== "set-address") return runtime.changeMembers({ change, inForce });
    const { members } = inForce;
    const member = members.find(({ id }) => id === change.id);
    if (member === undefined || member.address === change.address) {
      return runtime.changeMembers({ change, inForce });
    }
    const { storageId } = this.#options.storage;
    const check = await checkAddress({ transport, members, storageId }, member, change.address);
    if (check.type === "wrong") {
      return { type: "not-changed", reason: "wrong-address", detail: check.detail };
    }
    const absent = check.type === "down" ? member.id : undefined;
    return runtime.changeMembers({ change, inForce, absent });
  }

  /** The newest decided configuration, with the effective addresses of its members. */
  #configurationInForce(runtime: Runtime): Configuration {
    const { configuration } = runtime.turn.replica.state;
    return {
      ...configuration,
      members: membersOf(configuration, this.#options.storage.newAddresses),
    };
  }

  /** Returns the HOST:PORT at which clients reach a member, if it has advertised an `endpoint`. */
  endpointOf(node: NodeId): string | undefined {
    const member = this.#members.find(({ id }) => id === node);
    return member && this.#channels.endpointOf(member.storageId);
  }

  /**
   * Returns the members whose state machine is known to lack `channel`. See
   * `ReplicatedLog.membersWithoutChannel`.
   */
  membersWithoutChannel(channel: string): readonly NodeId[] {
    return this.#channels.membersWithoutChannel(channel, this.#members);
  }

  /**
   * Returns the members that are not known to support entries of `format`. See
   * `ReplicatedLog.membersWithoutFormat`.
   */
  membersWithoutFormat(format: number): readonly NodeId[] {
    return this.#channels.membersWithoutFormat(format, this.#members);
  }

  /** @deprecated Use `membersWithoutChannel`. */
  lacking(channel: string): readonly NodeId[] {
    return this.membersWithoutChannel(channel);
  }

  /** @deprecated Use `membersWithoutFormat`. */
  notReading(format: number): readonly NodeId[] {
    return this.membersWithoutFormat(format);
  }

  /** Sends a message, which may be lost, to the host application of another node. @internal */
  sendToHost(to: NodeId, bytes: Uint8Array): void {
    this.#transport?.sendToHost?.(to, bytes);
  }

  /** Reports that callers on `peer` wait for the next decisions (rule D3). @internal */
  notePeerWaiting(peer: NodeId): void {
    if (peer !== this.node) this.#runtime?.put({ type: "peer-waiting", peer });
  }

  /**
   * Returns a snapshot that includes everything that this node has applied.
   * @throws OracleError TSO_CLOSED, TSO_DEADLINE or TSO_STORAGE
   * @internal
   */
  async snapshot(limits: Parameters<typeof takeSnapshot>[1]): Promise<FreshSnapshot> {
    const runtime = this.#runtime;
    const store = this.#snapshots;
    if (runtime === undefined || store === undefined) throw createReadError("not-leader");
    const isStopping = (): boolean => this.#isStopping;
    return takeSnapshot({ ...this.#options, turn: runtime.turn, store, isStopping }, limits);
  }

  /** Whether a snapshot before a stop would shorten the next start. @internal */
  get isSnapshotWorthTaking(): boolean {
    return !this.#isStopping && this.#runtime?.turn.isSnapshotWorthTaking === true;
  }

  /** Returns the members, with the releases that they have reported so far. @internal */
  hosts(): readonly {
    id: NodeId;
    storageId: string;
    isVoter: boolean;
    release: Uint8Array | undefined;
  }[] {
    return this.#members.map(({ id, storageId, role }) => ({
      id,
      storageId,
      isVoter: role === "voter",
      release: this.#channels.releaseOf(storageId),
    }));
  }

  /** Whether this node has learned of its removal from the cluster. @internal */
  get isRemoved(): boolean {
    return this.#roster.isRemoved;
  }

  /** The members of the current configuration, or only this node if it has none yet. */
  get #members(): readonly Pick<Member, "id" | "storageId" | "role">[] {
    const { node: id, storageId } = this.#options.storage;
    return (
      this.#runtime?.turn.replica.state.configuration.members ?? [{ id, storageId, role: "voter" }]
    );
  }

  /** Returns the node's current status. The call is cheap and never throws. */
  status(): NodeStatus {
    return buildStatus({
      storage: this.#options.storage,
      links: this.#transport?.links() ?? [],
      runtime: this.#runtime,
      snapshots: this.#snapshots,
      channels: this.#channels,
      problems: this.#bootstrap?.problems ?? [],
      leadership: this.#leadership.value,
      isStopping: this.#isStopping,
      fault: this.#fault,
    });
  }

  /**
   * Stops the node: notifies its peers, waits for the write in flight, and closes the storage.
   * Pending proposals settle as `unknown`, or as `not-applied` if they have not been appended yet.
   * Later proposals are `not-applied`. Safe to call twice.
   *
   * @throws OracleError TSO_STORAGE if the storage cannot be closed.
   */
  close(): Promise<void> {
    this.#closing ??= this.#stop((transport) => transport.close()).then(
      this.#settleDone.resolve,
      (error: unknown) => {
        this.#settleDone.reject(error);
        throw error;
      },
    );
    return this.#closing;
  }

  /** The same as `close()`, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  get #isStopping(): boolean {
    return this.#closing !== undefined || this.#fault !== undefined;
  }

  #receiver(): TransportReceiver {
    return {
      onMessage: (from, message) => {
        // This precedes counting the vote: a leader must know which channels its voters can apply.
        this.#channels.noteClaim(from);
        const { node, storageId, boot } = from;
        this.#runtime?.put({ type: "message", from: node, storageId, boot, message });
      },
      onHostMessage: (from, bytes) => {
        this.#channels.noteClaim(from);
        this.#options.host?.onMessage(from.node, bytes);
      },
      onForming: (from, message) => this.#onForming(from, message),
      onConnectionLost: (peer, boot) => this.#runtime?.put({ type: "connection-lost", peer, boot }),
      onPeerAbsent: (peer) => this.#runtime?.put({ type: "peer-absent", peer }),
      onSendBlocked: (peer, blocked) => this.#runtime?.put({ type: "send-blocked", peer, blocked }),
      onLaneStalled: (peer, lane, stalled) => this.#runtime?.onLaneStalled(peer, lane, stalled),
      onProblem: ({ node: peer, fault, detail }) =>
        this.#options.logger.warn({ event: "peer-problem", peer, fault }, detail),
      onDamaged: () => this.#runtime?.countDropped("damaged"),
      onNotice: (detail) => this.#options.logger.warn({ event: "peer-notice" }, detail),
      onSuperseded: (successor) => this.#onSuperseded(successor),
      onPredecessors: (clusterId, predecessors) => this.#lineage.store(clusterId, predecessors),
      onQuestion: (question, certificateFault, certificate) =>
        this.#questions.answer(question, { certificateFault, certificate }),
      onHello: (certificateFault, certificate) =>
        this.#questions.refusalOfHello({ certificateFault, certificate }),
    };
  }

  /** A member replies to nodes that are still forming a cluster, so that they join it or stop. */
  #onForming(from: PeerIdentity, message: FormingMessage): void {
    const { founding } = this.#options.storage;
    if (this.#runtime === undefined) return this.#bootstrap?.onForming(from, message);
    if (founding.type !== "formed") return;
    const { configuration } = this.#runtime.turn.replica.state;
    const answer = answerForming({ charter: founding.charter, configuration }, from, message);
    if (answer !== undefined) this.#transport?.sendForming(answer.to, answer.message);
  }

  /** Starts the node as a member, once its disk belongs to the cluster of `charter`. */
  #begin(charter: Charter, introduction: Configuration | undefined): void {
    void this.#bootstrap?.stop();
    this.#bootstrap = undefined;
    this.#roster.introduction = introduction;
    // This fails if the disk fails, or the state machine throws.
    this.#beginning = this.#run(charter).catch((error: unknown) => this.#onFault(error));
  }

  async #run(charter: Charter): Promise<void> {
    const { storage, machine, timers, logger, random, diskRoom, core } = this.#options;
    const now = () => timers.now();
    const isSimulated = this.#options.timers !== realTimers;
    const snapshots = new SnapshotStore({ storage, machine, diskRoom, logger, now, isSimulated });
    this.#snapshots = snapshots;
    this.#reportProgress();
    const stored = storage.recovered();
    // Peers are identified by address, so set them before the potentially slow snapshot restore.
    this.#roster.update(stored.image.configuration);
    const snapshot = await snapshots.restoreNewest(stored.image);
    if (this.#isStopping) return;
    const olderSnapshot = snapshot && snapshots.olderThan(snapshot);
    const { introduction } = this.#roster;
    const recovered = { ...stored, snapshot, olderSnapshot, introduction };
    this.#roster.logStart(charter, stored.image.configuration);
    this.#transport?.joinCluster(charter.clusterId);
    this.#runtime = new Runtime({
      recovered,
      machine,
      storage,
      snapshots,
      timers,
      logger,
      random,
      diskRoom,
      options: core,
      send: (to, message) => this.#transport?.send(to, this.#readableBy(to, message)),
      onLeadership: (leadership) => {
        if (leadership.role !== "leader") this.#holds.flush();
        this.#leadership.set(leadership);
      },
      onConfiguration: (configuration) => this.#roster.update(configuration),
      onFault: (fault) => this.#onFault(fault),
    });
  }

  /** E7. A process that cannot read a `pause` receives an ordinary heartbeat instead. */
  #readableBy(peer: NodeId, message: PaxosMessage): PaxosMessage {
    if (message.type !== "pause") return message;
    const link = this.#transport?.links().find(({ node }) => node === peer);
    if (link?.claim?.formats?.includes(PAUSE_FORMAT)) return message;
    const { ms: _, ...heartbeat } = message;
    return { ...heartbeat, type: "heartbeat" };
  }

  /** Periodically logs the progress of long-running snapshot operations. */
  #reportProgress(): void {
    const { logger, timers } = this.#options;
    this.#stopReporting = timers.after(PROGRESS_EVERY_MS, () => {
      for (const { type, ...rest } of snapshotWork(this.#snapshots, this.#runtime)) {
        logger.info({ event: "snapshot-progress", ...rest }, `snapshot in progress: ${type}`);
      }
      this.#reportProgress();
    });
  }

  /** M10. The node stops serving immediately, and reports the fault once the marker is durable. */
  #onSuperseded(successor: PeerIdentity): void {
    if (this.#isStopping) return;
    const { storage, logger } = this.#options;
    const reason = `cluster ${clusterIdOf(storage)} of node ${this.node} was replaced by cluster ${successor.clusterId}, which \`tsoracle recover\` made from one of its disks, as node ${successor.node} of that cluster has reported`;
    this.#fault = invalidOption(reason);
    const marked = this.#lineage.mark(reason);
    const stopped = this.#stop((transport) => transport.abandon()).catch(() => undefined);
    this.#closing = marked.then((fault) => {
      this.#fault = fault;
      logger.error(
        { event: "superseded", node: this.node, successor: successor.clusterId },
        fault.detail,
      );
      this.#settleDone.reject(fault);
      return stopped;
    });
  }

  #onFault(fault: unknown): void {
    if (this.#isStopping) return;
    this.#fault = fault;
    this.#options.logger.error(
      { event: "node-failed", node: this.node, error: messageOf(fault) },
      "the node is stopping because of an error",
    );
    this.#closing = this.#stopAfterFault(fault);
  }

  /**
   * A write to a broken disk may never complete. `done` therefore rejects without waiting for the
   * write, so that the peers can elect another leader. Only `close()` waits for it.
   */
  async #stopAfterFault(fault: unknown): Promise<void> {
    const dumped = dumpRun(
      fault instanceof InvariantViolation ? this.#runtime?.recorder.run() : undefined,
      this.#options,
    );
    const stopped = this.#stop((transport) => transport.abandon()).catch(() => undefined);
    await dumped;
    this.#settleDone.reject(fault);
    await stopped;
  }

  async #stop(leave: (transport: PeerTransport) => Promise<void>): Promise<void> {
    const entered = this.#bootstrap?.stop();
    this.#stopReporting();
    // A snapshot may still be loading if the runtime has not started.
    const written = (this.#runtime ?? this.#snapshots)?.stop();
    this.#holds.flush();
    this.#leadership.set({ role: "unknown" });
    this.#leadership.end();
    try {
      if (this.#transport !== undefined) await leave(this.#transport);
    } finally {
      await written;
      await entered;
      await this.#beginning;
      await this.#lineage.written;
      await this.#options.storage.close().finally(() => clearInterval(this.#keepAlive));
    }
  }
}

function createReadError(reason: ReadFailure): OracleError {
  switch (reason) {
    case "closed":
      return new OracleError("TSO_CLOSED", "the node has stopped");
    case "overloaded":
      return new OracleError("TSO_OVERLOADED", "too many reads are waiting already");
    default:
      return new OracleError("TSO_NO_LEADER", "no leader confirmed in time that it still leads");
  }
}
