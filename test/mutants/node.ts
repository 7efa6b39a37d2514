/**
 * Deliberate bugs around the core: in the storage engine, the runtime, forming and the transport.
 */
import type { Mutant } from "./mutant.ts";

const PAXOS = "src/paxos/";
const STORAGE = [
  "test/unit/paxos/storage/wal.test.ts",
  "test/unit/paxos/storage/conformance.test.ts",
  "test/sim/paxos/wal-crashes.test.ts",
  "test/sim/paxos/wal-clusters.test.ts",
] as const;
const NODE = ["test/unit/paxos/node.test.ts"] as const;
const NODES_PROPERTY = ["test/sim/paxos/nodes.property.test.ts"] as const;
const SNAPSHOTS = ["test/unit/paxos/snapshots/node-snapshots.test.ts"] as const;
const SNAPSHOT_FAULTS = ["test/unit/paxos/snapshots/snapshot-faults.test.ts"] as const;
const CHANNELS = ["test/unit/paxos/joining/member-channels.test.ts"] as const;
const FORMING = [
  "test/unit/paxos/joining/forming.test.ts",
  "test/sim/paxos/forming.property.test.ts",
] as const;
const MOVE = ["test/sim/recovery/move-from.test.ts"] as const;
const RECOVERY = [
  "test/unit/paxos/storage/replaced-directory.test.ts",
  "test/unit/paxos/joining/lost-majority.test.ts",
] as const;
const PAUSES = ["test/unit/paxos/pauses.test.ts"] as const;
const SLOW_LINKS = ["test/unit/paxos/slow-links.test.ts"] as const;
const UNUSED_SNAPSHOTS = ["test/unit/paxos/snapshots/unused-snapshots.test.ts"] as const;
const TRANSPORT = ["test/unit/paxos/transport-conformance.test.ts"] as const;

export const NODE_MUTANTS: readonly Mutant[] = [
  {
    name: "R6: a confirmation joins a round that is in flight",
    breaks: ["failover"],
    edits: [
      {
        file: `${PAXOS}node/runtime.ts`,
        find: "  async confirm(epoch: Epoch): Promise<boolean> {",
        replace: `  readonly #rounds = new Map<Epoch, Promise<boolean>>();
  confirm(epoch: Epoch): Promise<boolean> {
    const round =
      this.#rounds.get(epoch) ?? this.#confirm(epoch).finally(() => this.#rounds.delete(epoch));
    this.#rounds.set(epoch, round);
    return round;
  }
  async #confirm(epoch: Epoch): Promise<boolean> {`,
      },
    ],
    tests: NODES_PROPERTY,
  },
  {
    name: "E7: followers ignore a pause",
    edits: [
      { file: `${PAXOS}core/heartbeat.ts`, find: "  notePause(replica, from, m);\n", replace: "" },
    ],
    tests: PAUSES,
  },
  {
    name: "E7: an unconfirmed pause keeps a leader without a quorum",
    breaks: ["election"],
    edits: [
      { file: `${PAXOS}core/pause.ts`, find: "isConfirmed: false", replace: "isConfirmed: true" },
    ],
    tests: ["test/sim/paxos/cluster.test.ts"],
  },
  {
    name: "E6: the loss of a replaced leader starts a poll",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}core/election.ts`,
        find: "if (followed !== peer || wasReplaced) return;",
        replace: "if (followed !== peer) return;",
      },
    ],
  },
  {
    name: "E9: silence does not count towards the election timeout",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}core/leader-loss.ts`,
        find: "if (leftTicks > options.heartbeatTicks) return;",
        replace: "if (replica.node > 0) return;",
      },
    ],
    tests: ["test/unit/paxos/election-timeout.test.ts"],
  },
  {
    name: "E9: a slow link has no more time than a fast one",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}core/leader-loss.ts`,
        find: " + 2 * roundTripTicks - now",
        replace: " - now",
      },
    ],
    tests: ["test/unit/paxos/election-timeout.test.ts"],
  },
  {
    name: "E9: the silence of an announced pause counts",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}core/leader-loss.ts`,
        find: "election.leaderSilentSince = now; // E7",
        replace: "// E7",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "E9: a leader's message does not end the poll",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}core/leader-loss.ts`,
        find: 'election.leaderLoss?.cause === "silence"',
        replace: "now < 0",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "E8: followers wait for a candidate that has vanished",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}core/election.ts`,
        find: "promised.node === replica.node || isConnected(replica, promised.node)",
        replace: "promised.node >= 0",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "E7: a minority that waits for a pause prevents an election",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}core/election.ts`,
        find: "if (follower.pause === undefined) return false;",
        replace: "if (replica.node > 0) return false;",
      },
    ],
    tests: ["test/sim/paxos/cluster.test.ts"],
  },
  {
    name: "E7: a pending migration prevents an election",
    breaks: ["election"],
    edits: [
      { file: `${PAXOS}core/pause.ts`, find: "isConfirmed: false", replace: "isConfirmed: true" },
      {
        file: `${PAXOS}core/election.ts`,
        find: "if (follower.pause === undefined) return false;",
        replace: "if (replica.node > 0) return false;",
      },
    ],
    tests: ["test/sim/app/pauses.property.test.ts"],
  },
  {
    name: "E7: a pause is never ended",
    edits: [
      {
        file: `${PAXOS}core/replica.ts`,
        find: "return onResume(replica, input);",
        replace: "return;",
      },
    ],
    tests: PAUSES,
  },
  {
    name: "E7: a pause never expires",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}core/pause.ts`,
        find: " && now < pause.until",
        replace: " && pause.until > 0",
      },
    ],
    tests: PAUSES,
  },
  {
    name: "E7: followers wait for a dead leader",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}core/replica.ts`,
        find: "return onPeerAbsent(replica, input.peer);",
        replace: "return;",
      },
    ],
    tests: PAUSES,
  },
  {
    name: "a hold is leaked after an exception",
    edits: [
      {
        file: `${PAXOS}node/holds.ts`,
        find: "return await work();",
        replace: "return await work().catch((error) => { this.#holds += 1; throw error; });",
      },
    ],
    tests: ["test/unit/paxos/holds.test.ts"],
  },
  {
    name: "recovery: the new files can be used while the old ones can",
    breaks: ["retired-files"],
    edits: [
      {
        file: `${PAXOS}storage/offline/replaced-directory.ts`,
        find: "    await moveFile(disk, join(directory, ENGINE), join(directory, SEALED));\n",
        replace:
          "    await linkOnce(disk, join(directory, ENGINE), join(directory, SEALED));\n    await linkOnce(disk, join(directory, ENGINE), join(directory, MOVED));\n",
      },
    ],
    tests: RECOVERY,
  },
  {
    name: "recovery: a seal is trusted while it is only in the page cache",
    breaks: ["retired-files"],
    edits: [
      {
        file: `${PAXOS}storage/offline/replaced-directory.ts`,
        find: "    await disk.syncDirectory(directory);\n",
        replace: "",
      },
    ],
    tests: RECOVERY,
  },
  {
    name: "recovery: joining nodes begin with a different first entry",
    edits: [
      {
        file: `${PAXOS}storage/offline/lone-voter.ts`,
        find: "charter: { ...founding.charter,",
        replace: "charter: { founders: [{ id: node, storageId, address }],",
      },
    ],
    tests: RECOVERY,
  },
  {
    name: "recovery: the ballots of the lost nodes are not exceeded",
    edits: [
      {
        file: `${PAXOS}storage/offline/lone-voter.ts`,
        find: "leadershipAfterLoss(highest, nowMs)",
        replace: "highest + 1",
      },
    ],
    tests: RECOVERY,
  },
  {
    name: "new addresses: they replace those of a newer configuration",
    edits: [
      {
        file: `${PAXOS}node/member-addresses.ts`,
        find: "newAddresses === undefined || version > newAddresses.version",
        replace: "newAddresses === undefined",
      },
    ],
    tests: ["test/unit/paxos/storage/new-addresses.test.ts"],
  },
  {
    name: "new addresses: a configuration from the log brings the old ones back",
    edits: [
      {
        file: `${PAXOS}node/lifecycle.ts`,
        find: "onConfiguration: (configuration) => this.roster.update(configuration),",
        replace:
          "onConfiguration: ({ members }) => this.#transport?.setPeers(new Map(members.map(({ id, address }) => [id, address]))),",
      },
    ],
    tests: ["test/unit/paxos/joining/new-addresses.test.ts"],
  },
  {
    name: "new addresses: the file is replaced before its bytes are on disk",
    edits: [
      {
        file: `${PAXOS}storage/new-addresses.ts`,
        find: "    await file.datasync();\n",
        replace: "",
      },
    ],
    tests: ["test/unit/paxos/storage/new-addresses.test.ts"],
  },
  {
    name: "move: the new directory can serve before the old one is sealed",
    breaks: ["retired-files"],
    edits: [
      {
        file: "src/recovery/move-from.ts",
        find: "  await writeMove(disk, from, MOVED_TO, move);\n",
        replace:
          "  await completeDirectory(disk, to);\n  await writeMove(disk, from, MOVED_TO, move);\n",
      },
    ],
    tests: MOVE,
  },
  {
    name: "move: a restored cluster forgets the one that it replaces",
    breaks: ["retired-files"],
    edits: [
      {
        file: "src/recovery/move-from.ts",
        find: "  await storePredecessors(disk, to, clusterId, restoredFrom);\n",
        replace: "",
      },
    ],
    tests: MOVE,
  },
  {
    name: "move: wrong options end the move of restored data before it listens",
    breaks: ["retired-files"],
    edits: [
      {
        file: "src/recovery/move-from.ts",
        find: "= await isUnmovedRestore(paths);",
        replace: "= false;",
      },
    ],
    tests: MOVE,
  },
  {
    name: "restore: a node that joins a rehearsal stops production",
    edits: [
      { file: "src/cli/serve/cluster-node.ts", find: "joinersSpareOldNodes: true,", replace: "" },
    ],
    tests: ["test/sim/recovery/operator/operator.test.ts"],
  },
  {
    name: "restore: the restored member spares old nodes",
    breaks: ["retired-files"],
    edits: [
      { file: `${PAXOS}node/receiver.ts`, find: " && !isFounder(options.storage)", replace: "" },
    ],
    tests: ["test/sim/recovery/operator/operator.test.ts"],
  },
  {
    name: "recover: a node that has joined spares old nodes",
    breaks: ["retired-files"],
    edits: [
      {
        file: `${PAXOS}transport/peer-admission.ts`,
        find: " && !succeeds(this.#self, identity)",
        replace: "",
      },
    ],
    tests: ["test/sim/recovery/operator/operator.test.ts"],
  },
  {
    name: "move: a refused restore is moved at the next attempt",
    breaks: ["retired-files"],
    edits: [
      {
        file: "src/recovery/move-from.ts",
        find: "  await checkRefusedRestore(disk, from);\n",
        replace: "",
      },
    ],
    tests: MOVE,
  },
  {
    name: "move: a refused restore starts as a single server",
    breaks: ["retired-files"],
    edits: [
      {
        file: "src/oracle/drivers/file.ts",
        find: "  await checkRefusedRestore(disk, options.directory);\n",
        replace: "",
      },
    ],
    tests: MOVE,
  },
  {
    name: "move: the marker of a refused restore is not flushed",
    breaks: ["retired-files"],
    edits: [
      {
        file: "src/lib/disk/disk.ts",
        find: "  await disk.syncDirectory(directory);\n",
        replace: "",
      },
    ],
    tests: MOVE,
  },
  {
    name: "move: a seal that a killed run has left is not flushed",
    breaks: ["retired-files"],
    edits: [
      {
        file: "src/recovery/move-from.ts",
        find: "    await disk.syncDirectory(from);",
        replace: "",
      },
    ],
    tests: MOVE,
  },
  {
    name: "move: the old directory is sealed with bytes that are not on disk",
    breaks: ["retired-files"],
    edits: [
      { file: "src/oracle/drivers/moved.ts", find: "    await file.datasync();\n", replace: "" },
    ],
    tests: MOVE,
  },
  {
    name: "wal: truncated entries come back with the next start",
    breaks: ["durability"],
    edits: [
      {
        file: `${PAXOS}storage/log-replay.ts`,
        find: `if (op.type === "truncate") this.#truncate(op.from, op.last);`,
        replace: `if (op.type === "truncate") continue;`,
      },
    ],
    tests: STORAGE,
  },
  {
    name: "wal: a start is not counted",
    edits: [
      { file: `${PAXOS}storage/wal.ts`, find: "boot: found.boot + 1", replace: "boot: found.boot" },
    ],
    tests: STORAGE,
  },
  {
    name: "wal: the files of another node are opened",
    breaks: ["wrong-disk"],
    edits: [
      {
        file: `${PAXOS}storage/node-id.ts`,
        find: "if (join || found.node === wanted) return",
        replace: "if (found.node !== NO_NODE) return",
      },
    ],
    tests: STORAGE,
  },
  {
    name: "wal: the index keeps the old address of the frame that a start writes again",
    breaks: ["durability"],
    edits: [
      {
        file: `${PAXOS}storage/wal.ts`,
        find: "  reading.replay.extents.moveNewestFrame(newest, journal.newest);\n",
        replace: "",
      },
    ],
    tests: STORAGE,
  },
  {
    name: "wal: a segment that still has entries is deleted",
    breaks: ["durability"],
    edits: [
      {
        file: `${PAXOS}storage/wal.ts`,
        find: "const firstSegment = this.#extents.oldestSegment ?? this.#journal.segment;",
        replace: "const firstSegment = this.#journal.segment;",
      },
    ],
    tests: STORAGE,
  },
  {
    name: "wal: entries that do not continue each other are accepted",
    breaks: ["damage"],
    edits: [
      {
        file: `${PAXOS}storage/log-replay.ts`,
        find: "if (!continues(end.chain, entry)) {",
        replace: "if (entry.slot === 0) {",
      },
      {
        file: `${PAXOS}storage/log-replay.ts`,
        find: "if (end.chain !== image.lastChain) {",
        replace: "if (image.last < 0) {",
      },
    ],
    tests: ["test/unit/paxos/storage/wal.test.ts"],
  },
  {
    name: "wal: the directory of another engine is opened",
    edits: [
      {
        file: `${PAXOS}storage/directory.ts`,
        find: "if (keptBy !== engine) throw",
        replace: `if (keptBy === "") throw`,
      },
    ],
    tests: STORAGE,
  },
  {
    name: "wal: two processes that create a directory use one unfinished file",
    breaks: ["one-owner"],
    edits: [
      {
        file: `${PAXOS}storage/directory.ts`,
        find: 'randomBytes(8).toString("hex")',
        replace: '"0".repeat(16)',
      },
    ],
    tests: STORAGE,
  },
  {
    name: "wal: the file of an unfinished snapshot stays open",
    edits: [
      {
        file: `${PAXOS}storage/wal.ts`,
        find: "    await this.snapshotFiles.close();\n",
        replace: "",
      },
    ],
    tests: SNAPSHOTS,
  },
  {
    name: "snapshots: one that the disk refused is pulled again immediately",
    edits: [
      {
        file: `${PAXOS}turn/snapshots.ts`,
        find: "until: this.#tick + options.snapshotTicks",
        replace: "until: this.#tick",
      },
    ],
    tests: SNAPSHOTS,
  },
  {
    name: "S1: a damaged snapshot is requested from the same source repeatedly",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${PAXOS}core/catchup.ts`,
        find: "isRefused(replica, from, m.snapshot) ? undefined",
        replace: "isRefused === undefined ? undefined",
      },
      {
        file: `${PAXOS}turn/snapshots.ts`,
        find: "if (check !== undefined) this.#work",
        replace: "if (check === null) this.#work",
      },
    ],
    tests: SNAPSHOT_FAULTS,
  },
  {
    name: "S1: a node that builds the state of a snapshot is forgotten by its source",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${PAXOS}turn/snapshot-transfer.ts`,
        find: ": this.#keepAlive(pull, tick);",
        replace: ": [];",
      },
    ],
    tests: SNAPSHOT_FAULTS,
  },
  {
    name: "S4: only the newest snapshot is kept",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${PAXOS}turn/snapshot-server.ts`,
        find: "if (second !== undefined && ",
        replace: "if (second === null && ",
      },
    ],
    tests: SNAPSHOT_FAULTS,
  },
  {
    name: "runtime: a write counts as durable when it has begun",
    breaks: ["durability"],
    edits: [
      {
        file: `${PAXOS}node/runtime.ts`,
        find: "await this.#parts.storage.write(batch);",
        replace: "void this.#parts.storage.write(batch).catch(() => undefined);",
      },
    ],
    tests: NODE,
  },
  {
    name: "runtime: a failed write counts as durable",
    breaks: ["failed-write"],
    edits: [
      {
        file: `${PAXOS}node/runtime.ts`,
        find: `await failpoint("log/after-write");
    } catch (error) {
      return this.#fail(error);`,
        replace: `await failpoint("log/after-write");
    } catch {`,
      },
    ],
    tests: NODE,
  },
  {
    name: "runtime: missed ticks are replayed",
    breaks: ["clocks"],
    edits: [
      {
        file: `${PAXOS}node/runtime.ts`,
        find: "const LATE_TICKS_MAX = 2;",
        replace: "const LATE_TICKS_MAX = 10_000;",
      },
    ],
    tests: NODE,
  },
  {
    name: "runtime: a stopping node reports appended proposals as not applied",
    breaks: ["outcomes"],
    edits: [
      {
        file: "src/paxos/turn/turn.ts",
        find: 'unseen.has(id) ? "not-applied" : "unknown"',
        replace: 'unseen.has(id) ? "unknown" : "not-applied"',
      },
    ],
    tests: NODE,
  },
  {
    name: "node: a broken invariant leaves no recorded run",
    breaks: ["replay"],
    edits: [
      {
        file: `${PAXOS}node/lifecycle.ts`,
        find: "fault instanceof InvariantViolation ? this.#runtime?.recorder.run() : undefined",
        replace: "undefined as ReturnType<Runtime['recorder']['run']>",
      },
    ],
    tests: NODE,
  },
  {
    name: "node: entries are proposed on a channel that a member lacks",
    breaks: ["new-channel"],
    edits: [
      {
        file: `${PAXOS}node/member-channels.ts`,
        find: ".includes(channel) === false",
        replace: ".includes(channel) === undefined",
      },
    ],
    tests: CHANNELS,
  },
  {
    name: "node: only the first process of a member counts for its channels",
    breaks: ["new-channel"],
    edits: [
      {
        file: `${PAXOS}node/member-channels.ts`,
        find: "if (known !== undefined && boot <= known.boot)",
        replace: "if (known !== undefined)",
      },
    ],
    tests: CHANNELS,
  },
  {
    name: "I7: a charter names a disk whose last hello was long ago",
    breaks: ["forming"],
    edits: [
      {
        file: "src/paxos/forming/heard-peers.ts",
        find: `if (age >= HEARD_TICKS) this.#peers.delete(node);
      else `,
        replace: "",
      },
    ],
    tests: FORMING,
  },
  {
    name: "I7: a cluster is formed with a pledge missing",
    breaks: ["forming"],
    edits: [
      {
        file: `${PAXOS}forming/forming.ts`,
        find: "if (this.#peers.every((id) => this.#pledged.has(id))) {",
        replace: "if (this.#pledged.size + 1 >= this.#peers.length) {",
      },
    ],
    tests: FORMING,
  },
  {
    name: "I7: a pledge is exchanged for another",
    breaks: ["forming"],
    edits: [
      {
        file: `${PAXOS}forming/forming.ts`,
        find: "const isOurs = sameCharter(charter, ours);",
        replace: "const isOurs = true;",
      },
    ],
    tests: FORMING,
  },
  {
    name: "I7: a node whose disk differs from the one in the charter takes part",
    breaks: ["forming"],
    edits: [
      {
        file: "src/paxos/forming/forming.ts",
        find: "if (named !== from.storageId) {",
        replace: "if (named === undefined) {",
      },
    ],
    tests: FORMING,
  },
  {
    name: "transport: messages of another cluster are delivered",
    edits: [
      {
        file: `${PAXOS}transport/peer-admission.ts`,
        find: "return clusterId !== undefined && clusterId === this.#self.clusterId;",
        replace: "return clusterId !== undefined;",
      },
      {
        file: `${PAXOS}transport/peer-admission.ts`,
        find: `identity.clusterId !== undefined &&
      self.clusterId !== undefined &&
      identity.clusterId !== self.clusterId`,
        replace: "identity.clusterId === 'none'",
      },
    ],
    tests: ["test/unit/paxos/peer-admission.test.ts"],
  },
  {
    name: "transport: a process is reported as lost although another connection to it is open",
    edits: [
      {
        file: `${PAXOS}transport/lost-connections.ts`,
        find: "if (control.streams.size > 0) return;",
        replace: "",
      },
    ],
    tests: TRANSPORT,
  },
  {
    name: "transport: a process that said goodbye is reported as lost",
    edits: [
      {
        file: `${PAXOS}transport/lost-connections.ts`,
        find: `ending === "bye" || `,
        replace: "",
      },
      {
        file: `${PAXOS}transport/lost-connections.ts`,
        find: `if (ending === "broken") control.hasBroken`,
        replace: `if (ending !== "unused") control.hasBroken`,
      },
    ],
    tests: TRANSPORT,
  },
  {
    name: "transport: a peer's other lanes stay connected while its control lane is silent",
    edits: [
      {
        file: `${PAXOS}transport/stream-transport.ts`,
        find: "if (peer !== undefined) for (const lane of otherLanes(peer)) lane.renew();",
        replace: "",
      },
    ],
    tests: ["test/unit/paxos/silent-links.test.ts"],
  },
  {
    name: "transport: a buffer has no bound",
    edits: [
      {
        file: `${PAXOS}transport/lane-buffer.ts`,
        find: "this.#waiting.length < messagesMax && this.#bytes + bytes <= bytesMax",
        replace: "messagesMax > 0 && bytesMax > 0",
      },
    ],
    tests: TRANSPORT,
  },
  {
    name: "Q4: the time that a batch is queued counts as a disk stall",
    edits: [
      {
        file: `${PAXOS}core/model/image.ts`,
        find: "Math.max(oldest, this.#answeredAt)",
        replace: "oldest",
      },
    ],
    tests: ["test/unit/paxos/slow-disks.test.ts"],
  },
  {
    name: "S1: a late refusal ends the pull of another snapshot",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${PAXOS}turn/snapshots.ts`,
        find: "    if (!this.#receiver.holds(id)) return;\n",
        replace: "",
      },
    ],
    tests: ["test/unit/paxos/joining/late-refusal.test.ts"],
  },
  {
    name: "S1: a peer that has neither entries nor a snapshot is asked forever",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${PAXOS}core/catchup.ts`,
        find: "if (hasNone || (m.entries.length === 0",
        replace: "if ((m.entries.length === 0",
      },
      {
        file: `${PAXOS}core/catchup.ts`,
        find: "  if (hasNone) noteFailedTransfer(replica, from);\n",
        replace: "",
      },
    ],
    tests: ["test/unit/paxos/snapshots/leader-without-snapshot.test.ts"],
  },
  {
    name: "node: a read has no deadline",
    breaks: ["internal-waits"],
    edits: [
      {
        file: "src/paxos/core/reads.ts",
        find: "replica.now - askedAt > limit",
        replace: "false",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "node: a damaged recording is replayed",
    breaks: ["replay"],
    edits: [
      {
        file: "src/paxos/node/recorder.ts",
        find: "checksum(content) !== expected",
        replace: "false",
      },
    ],
    tests: ["test/unit/paxos/recorder.test.ts"],
  },
  {
    name: "S4: a snapshot that never became the newest is kept",
    breaks: ["erasure"],
    edits: [{ file: `${PAXOS}turn/snapshots.ts`, find: "this.#dropUnused(newest);", replace: "" }],
    tests: UNUSED_SNAPSHOTS,
  },
  {
    name: "S4: a failed deletion of a snapshot is not repeated",
    breaks: ["erasure"],
    edits: [
      { file: `${PAXOS}storage/snapshot-files.ts`, find: "this.#leftovers.add(id);", replace: "" },
    ],
    tests: UNUSED_SNAPSHOTS,
  },
  {
    name: "T4: a slow leader keeps leading",
    breaks: ["election"],
    edits: [{ file: `${PAXOS}turn/turn.ts`, find: "this.#transferIfSlow();", replace: "" }],
  },
  {
    name: "T4: a new leader forgets the transfers of its predecessors",
    edits: [
      {
        file: `${PAXOS}turn/slow-links.ts`,
        find: "isCounted ? this.#attempts : this.#attempts + 1",
        replace: "this.#attempts",
      },
    ],
    tests: SLOW_LINKS,
  },
  {
    name: "T4: a lasting leader counts as a failed transfer",
    edits: [
      { file: `${PAXOS}turn/slow-links.ts`, find: "hasLasted ? 0 : attempts", replace: "attempts" },
    ],
    tests: SLOW_LINKS,
  },
  {
    name: "T4: a leader hands over before it serves",
    edits: [
      {
        file: `${PAXOS}turn/slow-links.ts`,
        find: "if (this.#leader !== node) return undefined;",
        replace: "",
      },
    ],
    tests: SLOW_LINKS,
  },
  {
    name: "T4: the first voter is always the successor",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}turn/slow-links.ts`,
        find: "id > (this.#asked ?? replica.node)",
        replace: "true",
      },
    ],
    tests: SLOW_LINKS,
  },
  {
    name: "T4: the successor need not be caught up",
    edits: [
      {
        file: `${PAXOS}turn/slow-links.ts`,
        find: " && peer.match >= this.#dueThrough",
        replace: "",
      },
    ],
    tests: SLOW_LINKS,
  },
  {
    name: "T4: one slow follower causes a transfer",
    breaks: ["election"],
    edits: [{ file: `${PAXOS}turn/slow-links.ts`, find: "[quorum - 1]", replace: ".at(-1)" }],
    tests: SLOW_LINKS,
  },
  {
    name: "T4: brief congestions add up",
    breaks: ["election"],
    edits: [{ file: `${PAXOS}turn/slow-links.ts`, find: "this.#slowTicks -= 1;", replace: "" }],
    tests: SLOW_LINKS,
  },
  {
    name: "T4: round trips below the election timeout are slow",
    breaks: ["election"],
    edits: [
      {
        file: `${PAXOS}turn/slow-links.ts`,
        find: "ticks > electionTicks",
        replace: "ticks > electionTicks / 2",
      },
    ],
    tests: SLOW_LINKS,
  },
  {
    name: "D4: a node that has stepped down refuses its open proposals when it closes",
    breaks: ["outcomes"],
    edits: [
      {
        file: "src/paxos/turn/turn.ts",
        find: 'unseen.has(id) ? "not-applied"',
        replace: 'unseen.has(id) || !this.replica.leading ? "not-applied"',
      },
    ],
    tests: ["test/sim/paxos/nodes.property.test.ts"],
  },
];
