/** Deliberate bugs in the protocol. A name begins with a number, or with the rule that it breaks. */
import type { Mutant } from "./mutant.ts";

const CORE = "src/paxos/core/";

export const PROTOCOL_MUTANTS: readonly Mutant[] = [
  {
    name: "1: a promise is sent before it is durable",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}durable-replies.ts`,
        find: `  if (role.owed === undefined || !replica.isAllDurable) return;
  const { durable } = replica.images;`,
        replace: `  if (role.owed === undefined) return;
  const durable = replica.image();`,
      },
    ],
  },
  {
    name: "2: a candidate sends prepares before its own promise is durable",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}candidate.ts`,
        find: `if (
    role.type !== "candidate" ||
    role.phase !== "self" ||
    !sameBallot(replica.images.durable.promised, role.ballot)
  ) {
    return;
  }`,
        replace: 'if (role.type !== "candidate" || role.phase !== "self") return;',
      },
    ],
  },
  {
    name: "3: a leader counts its own entries before they are durable",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}leader.ts`,
        find: "return sameBallot(durable.accepted, role.ballot) ? durable.last : slot(0);",
        replace:
          "return durable.promised === undefined || role.type !== " +
          '"leader"' +
          " ? slot(0) : replica.log.last;",
      },
    ],
  },
  {
    name: "4: an acknowledgement covers entries that are only in memory",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}durable-replies.ts`,
        find: "through: minSlot(role.match, durable.last), cut",
        replace: "through: replica.log.last, cut",
      },
    ],
  },
  {
    name: "5: a sync has only a part of the adopted log",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: "if (end < m.floor) return",
        replace: "if (end < m.base) return",
      },
      {
        file: `${CORE}replication.ts`,
        find: `const through = maxSlot(
    needed,
    log.slice(base, log.last, options.maxAcceptBytes).at(-1)?.slot ?? base,
  );`,
        replace:
          "const through = log.slice(base, log.last, options.maxAcceptBytes).at(-1)?.slot ?? needed;",
      },
    ],
  },
  {
    name: "6: a second sync under the same ballot may shorten the log",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: `const isSameBallot = sameBallot(replica.accepted, m.ballot);
  if (isSameBallot)`,
        replace: `const isSameBallot = sameBallot(replica.accepted, m.ballot) && replica.halted !== undefined;
  if (isSameBallot)`,
      },
    ],
  },
  {
    name: "7: the base of a sync is not compared",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: "if (m.base > log.last || !log.agrees(m.base, m.baseOrigin)) {",
        replace: "if (m.base > log.last) {",
      },
      {
        file: `${CORE}replication.ts`,
        find: "  if (!isSameBallot && !sameBallot(info.accepted, role.sourceAccepted)) return info.decidedThrough;",
        replace: "  if (!isSameBallot) return minSlot(info.last, log.last);",
      },
    ],
  },
  {
    name: "8: the longest log is adopted, whatever its ballot",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}candidate.ts`,
        find: "compareBallots(info.accepted, best.accepted) || info.last - best.last",
        replace: "info.last - best.last",
      },
    ],
  },
  {
    name: "9: a promise for another ballot is counted",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}candidate.ts`,
        find: `  if (!sameBallot(m.ballot, role.ballot)) return replica.drop(from, "promise", "other-ballot");`,
        replace: "",
      },
    ],
  },
  {
    name: "10: half of the voters are a quorum",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}model/configuration.ts`,
        find: "Math.floor(votersOf(configuration).length / 2) + 1",
        replace: "Math.max(1, Math.floor(votersOf(configuration).length / 2))",
      },
    ],
  },
  {
    name: "10: a leader decides with a quorum of one",
    isFundamental: true,
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}leader.ts`,
        find: "findReached(matches, replica.quorum)",
        replace: "findReached(matches, 1)",
      },
    ],
  },
  {
    name: "15: a read is confirmed by one voter too few",
    breaks: ["barrier"],
    edits: [
      {
        file: `${CORE}reads.ts`,
        find: "return findReached(echoes, replica.quorum) ?? 0;",
        replace: "return findReached(echoes, replica.quorum - 1) ?? 0;",
      },
    ],
  },
  {
    name: "16: a new leader serves reads before it has decided an entry of its own",
    breaks: ["barrier"],
    edits: [
      {
        file: `${CORE}reads.ts`,
        find: "return role.startSlot !== undefined && replica.decidedThrough >= role.startSlot;",
        replace: "return role.startSlot === undefined || replica.decidedThrough > 0;",
      },
    ],
  },
  {
    name: "17: a read is confirmed by a voter that has promised another ballot",
    breaks: ["barrier"],
    edits: [
      {
        file: `${CORE}heartbeat.ts`,
        find: "readSeq: fromLeader ? m.readSeq : 0,",
        replace: "readSeq: m.readSeq,",
      },
      {
        file: `${CORE}reads.ts`,
        find: `if (peer === undefined || m.readSeq <= peer.readAck || !sameBallot(m.promised, role.ballot)) {
    return;
  }`,
        replace: "if (peer === undefined || m.readSeq <= peer.readAck) return;",
      },
    ],
  },
  {
    name: "18: a read joins a batch whose heartbeat was already sent",
    breaks: ["barrier"],
    edits: [
      {
        file: `${CORE}reads.ts`,
        find: "  role.reads.open.push(ticket);",
        replace: `  const sent = role.reads.batches.at(-1);
  if (sent === undefined) role.reads.open.push(ticket);
  else (sent.tickets as ReadTicket[]).push(ticket);`,
      },
    ],
  },
  {
    name: "19: a follower trusts `decidedThrough` beyond the prefix that it shares with the leader",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: "if (follower.synced) advanceDecided(replica, minSlot(through, follower.match));",
        replace:
          "if (follower.leader !== undefined) advanceDecided(replica, minSlot(through, replica.log.last));",
      },
    ],
  },
  {
    name: "20: a leader takes decided entries from other nodes",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/candidate.ts",
        find: `  replica.fetching = undefined;
  replica.promised = ballot;`,
        replace: "  replica.promised = ballot;",
      },
      {
        file: "src/paxos/core/replica.ts",
        find: 'import { onCatchupHint, onFactsFetched, onFetch } from "./catchup.ts";',
        replace:
          'import { ingestFacts, onCatchupHint, onFactsFetched, onFetch } from "./catchup.ts";',
      },
      {
        file: "src/paxos/core/replica.ts",
        find: 'if (role.type === "follower") return onFactsFetched(replica, role, from, message);',
        replace: `if (role.type === "follower") return onFactsFetched(replica, role, from, message);
      return void ingestFacts(replica, message.entries);`,
      },
    ],
  },
  {
    name: "21: a node campaigns again under a ballot that it has used before",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}candidate.ts`,
        find: "replica.log.lastOrigin.round) + 1;",
        replace:
          "replica.log.lastOrigin.round) + (replica.promised.node === replica.node ? 0 : 1);",
      },
    ],
  },
  {
    name: "25: messages from a disk that is not the member's are accepted",
    breaks: ["wrong-disk"],
    edits: [
      {
        file: "src/paxos/core/identity.ts",
        find: "member.storageId === storageId;",
        replace: "member.id === from;",
      },
    ],
  },
  {
    name: "26: a leader that steps down says that its proposals were not applied",
    breaks: ["outcomes"],
    edits: [
      {
        file: `${CORE}roles.ts`,
        find: `    failReads(replica, role, "not-leader");`,
        replace: `    failReads(replica, role, "not-leader");
    for (const waiting of replica.proposals.values())
      for (const { id } of waiting) replica.proposalResults.push({ id, type: "not-applied", reason: "not-leader", leader: undefined });
    replica.proposals.clear();
    replica.openProposals = 0;`,
      },
    ],
  },
  {
    name: "27: an entry is applied before it is on this node's disk",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/flush.ts",
        find: `const through = minSlot(replica.decidedThrough, replica.storedThrough);
  if (through <= replica.handedOut)`,
        replace: `const through = replica.decidedThrough;
  if (through <= replica.handedOut)`,
      },
    ],
  },
  {
    name: "28: a failed write counts as durable",
    breaks: ["failed-write", "agreement"],
    edits: [
      {
        file: "src/paxos/turn/turn.ts",
        find: `        this.#inbox.push({ type: "persist-failed", reason: input.reason });
        return;`,
        replace: `        this.#inbox.push({ type: "persisted", seq: this.#writes.end().seq });
        return;`,
      },
    ],
  },
  {
    name: "29: a node with a working leader promises any candidate",
    breaks: ["election"],
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: "const why = reasonToRefuse(replica, from, m);",
        replace:
          "const why = replica.halted === undefined ? undefined : reasonToRefuse(replica, from, m);",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts", "test/sim/paxos/elections.test.ts"],
  },
  {
    name: "30: a node campaigns although a voter in reach has a leader",
    breaks: ["election"],
    edits: [
      {
        file: "src/paxos/core/election.ts",
        find: "if (!leaderInReach && mayCampaign(replica, connected))",
        replace: "if (!election.happy && mayCampaign(replica, connected))",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts", "test/sim/paxos/elections.test.ts"],
  },
  {
    name: "32: after a new promise, the follower still counts as synced with its old leader",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: `  follower.hintDecided = hintDecided;
`,
        replace: `  follower.hintDecided = hintDecided;
  if (role.type === "follower") [follower.synced, follower.match] = [role.synced, role.match];
`,
      },
    ],
  },
  {
    name: "P6: a candidate adopts a log without the newest entry that a promise reports as decided",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}candidate.ts`,
        find: "  if (!containsDecided) return endOutdatedCampaign(replica);",
        replace: "  if (!containsDecided && replica.halted !== undefined) return;",
      },
    ],
  },
  {
    name: "C3: `cut` does not count entries that decided ones replace",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}catchup.ts`,
        find: `      replica.cut += 1;
`,
        replace: "",
      },
    ],
  },
  {
    name: "D4: another leader's entry counts as the proposal that had its slot",
    breaks: ["outcomes"],
    edits: [
      {
        file: `${CORE}roles.ts`,
        find: `      sameBallot(origin, decided)
        ?`,
        replace: `      origin.round > 0
        ?`,
      },
    ],
  },
  {
    name: "Q2: an older leadership is reported after a newer one",
    edits: [
      {
        file: "src/paxos/turn/turn.ts",
        find: `newest !== undefined && compareBallots(newest, this.#newestReported) >= 0
        ? newest
        : undefined;`,
        replace: "newest;",
      },
    ],
  },
  {
    name: "E3: a follower protects a leader that decides nothing, although a quorum is in reach without it",
    breaks: ["election"],
    edits: [
      {
        file: `${CORE}election.ts`,
        find: "hasLeader && isHeldUp(",
        replace: "replica.node < 0 && isHeldUp(",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "F1: the number of open proposals has no limit",
    edits: [
      {
        file: `${CORE}leader.ts`,
        find: "if (full) {",
        replace: "if (false) {",
      },
    ],
  },
  {
    name: "F3: a leader accepts proposals regardless of its own disk's backlog",
    edits: [
      {
        file: `${CORE}leader.ts`,
        find: "    replica.unpersistedBytes > options.maxUnpersistedBytes ||\n",
        replace: "",
      },
    ],
  },
  {
    name: "I2: two processes on copies of one disk are both accepted",
    breaks: ["wrong-disk"],
    edits: [
      {
        file: "src/paxos/transport/known-processes.ts",
        find: `      known.disputed = true;
`,
        replace: "",
      },
    ],
  },
  {
    name: "I3: a rolled-back disk is not noticed",
    breaks: ["wrong-disk"],
    edits: [
      {
        file: "src/paxos/core/identity.ts",
        find: `return (
    (compareBallots(seen.accepted, durable.accepted) ||
      seen.cut - durable.cut ||
      seen.last - durable.last) > 0
  );`,
        replace: "return seen.cut < 0;",
      },
      {
        file: "src/paxos/core/identity.ts",
        find: "if (compareBallots(seen.promised, durable.promised) > 0) return true;",
        replace: "",
      },
    ],
  },
  {
    name: "I3: an acknowledgement that only a heartbeat reply repeats is counted, but not remembered",
    breaks: ["wrong-disk"],
    edits: [
      {
        file: `${CORE}replica.ts`,
        find: "if (m.accepted !== undefined) noteAccepted(replica, from, m.accepted);",
        replace: "",
      },
    ],
  },
  {
    name: "F6: a node whose disk is full campaigns",
    breaks: ["full-disk"],
    edits: [
      {
        file: `${CORE}candidate.ts`,
        find: 'room !== "none" &&',
        replace: "room !== undefined &&",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "F6: a leader whose disk is full does not step down",
    breaks: ["full-disk"],
    edits: [
      { file: `${CORE}election.ts`, find: `stepDown(replica, "full-disk");`, replace: "return;" },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "F6: a follower whose disk is full takes entries",
    breaks: ["full-disk"],
    edits: [
      {
        file: `${CORE}state.ts`,
        find: 'this.room === "none" || ',
        replace: "",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "F6: a follower whose disk is full takes a sync",
    breaks: ["full-disk"],
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: 'differs !== undefined && replica.room === "none"',
        replace: 'replica.room === "low" && differs === undefined',
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "F6: a leader takes large proposals although its disk is nearly full",
    breaks: ["full-disk"],
    edits: [
      {
        file: `${CORE}low-disk.ts`,
        find: " || bytes > options.lowDiskEntryBytes",
        replace: "",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "F6: a leader takes any number of small proposals although its disk is nearly full",
    breaks: ["full-disk"],
    edits: [
      {
        file: `${CORE}low-disk.ts`,
        find: "lowDisk.bytes -= bytes;",
        replace: "",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "F6: a leader takes no proposals while its disk is nearly full",
    breaks: ["full-disk"],
    edits: [
      {
        file: `${CORE}low-disk.ts`,
        find: 'room === "none" ||',
        replace: "bytes >= 0 ||",
      },
    ],
  },
  {
    name: "F6: the log is not kept short while the disk is nearly full",
    breaks: ["full-disk"],
    edits: [
      {
        file: `${CORE}low-disk.ts`,
        find: "replica.snapshotWanted = true;",
        replace: "",
      },
    ],
    tests: ["test/unit/paxos/low-disks.test.ts"],
  },
  {
    name: "F6: a leader whose disk is nearly full does not step down for a voter with room",
    breaks: ["full-disk"],
    edits: [
      {
        file: `${CORE}election.ts`,
        find: 'replica.room === "low" && now >= role.givesWayFrom',
        replace: 'replica.room === "none" && now >= role.givesWayFrom',
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "22: a snapshot keeps entries that do not follow its last entry",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${CORE}snapshots.ts`,
        find: "meta.slot <= log.last && sameBallot(log.originAt(meta.slot), meta.origin);",
        replace: "meta.slot <= log.last && sameBallot(meta.origin, meta.origin);",
      },
    ],
  },
  {
    name: "23: the log is compacted through a snapshot whose slot is not durably decided",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${CORE}snapshots.ts`,
        find: "images.durable.decidedThrough >= made.slot",
        replace: "images.durable.decidedThrough >= 0",
      },
    ],
  },
  {
    name: "S2: `cut` does not count entries that a snapshot replaces",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${CORE}snapshots.ts`,
        find: "if (!keepTail && log.last > replica.decidedThrough) replica.cut += 1;",
        replace: "",
      },
    ],
    tests: ["test/unit/paxos/core/replica.test.ts"],
  },
  {
    name: "S2: a leader replaces its log by a snapshot",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${CORE}snapshots.ts`,
        find: 'if (role.type !== "follower" || snapshots.installing',
        replace: "if (snapshots.installing",
      },
      {
        file: `${CORE}snapshots.ts`,
        find: "  role.synced = false;\n  role.match = slot(0);\n",
        replace:
          '  if (role.type === "follower") {\n    role.synced = false;\n    role.match = slot(0);\n  }\n',
      },
      {
        file: `${CORE}candidate.ts`,
        find: 'room !== "none" &&\n    !needsSnapshot(replica)',
        replace: '(room !== "none" || needsSnapshot === undefined)',
      },
    ],
  },
  {
    name: "S3: a node without a snapshot asks only one peer, as long as that one replies",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${CORE}catchup.ts`,
        find: "  snapshots.lastAsked = next;\n",
        replace: "  if (replica.now < 0) snapshots.lastAsked = next;\n",
      },
    ],
  },
  {
    name: "S3: the state machine takes a snapshot's state before the log durably begins after it",
    breaks: ["bounded-log"],
    edits: [
      {
        file: `${CORE}snapshots.ts`,
        find: "if (installing === undefined || images.durable.decidedThrough < installing.slot) return undefined;",
        replace: "if (installing === undefined) return undefined;",
      },
    ],
  },
  {
    name: "S4: the newest snapshot is deleted with the older ones",
    breaks: ["bounded-log"],
    edits: [
      {
        file: "src/paxos/turn/snapshot-server.ts",
        find: "(meta) => meta.slot < newest && (",
        replace: "(meta) => meta.slot <= newest && (",
      },
    ],
  },
  {
    name: "D4: a proposal whose slot came with a snapshot is reported as not applied",
    breaks: ["outcomes"],
    edits: [
      {
        file: `${CORE}snapshots.ts`,
        find: 'replica.proposalResults.push({ id, type: "unknown" });',
        replace: 'replica.proposalResults.push({ id, type: "not-applied", reason: "superseded" });',
      },
    ],
    // Simulations miss it, because their clients have given up by then.
    tests: ["test/unit/paxos/core/replica.test.ts"],
  },
  {
    name: "D4: a decided entry of a leadership ends that leadership's own later proposals",
    breaks: ["outcomes"],
    edits: [
      {
        file: `${CORE}roles.ts`,
        find: "compareBallots(proposal.origin, origin) >= 0",
        replace: "compareBallots(proposal.origin, origin) > 0",
      },
    ],
  },
  {
    name: "S1: chunks of two snapshots are mixed",
    breaks: ["bounded-log"],
    edits: [
      {
        file: "src/paxos/turn/snapshot-transfer.ts",
        find: "before?.meta.id === meta.id && !before.isFinishing ? before : NOTHING_YET;",
        replace:
          "before !== undefined && !before.isFinishing ? { stored: Math.min(before.stored, meta.bytes), received: Math.min(before.received, meta.bytes) } : NOTHING_YET;",
      },
      {
        file: "src/testing/cluster/snapshots.ts",
        find: "if (this.#staged?.id === step.meta.id) return {};",
        replace: "if (this.#staged !== undefined) return {};",
      },
      {
        file: "src/testing/cluster/snapshots.ts",
        find: "if (bytes.length !== step.meta.bytes || sha256(bytes) !== step.meta.sha256) {",
        replace: "if (bytes.length !== step.meta.bytes) {",
      },
      {
        file: "src/testing/cluster/snapshots.ts",
        find: "bytes === undefined || sha256(bytes) !== step.meta.sha256",
        replace: "bytes === undefined",
      },
    ],
  },
  {
    name: "T2: a leader that transfers leadership reports its open proposals as not applied",
    breaks: ["handover", "outcomes"],
    edits: [
      {
        file: `${CORE}roles.ts`,
        find: `replica.transferResults.push({ id: role.transfer.id, type: "stepped-down" });`,
        replace:
          "{ for (const waiting of replica.proposals.values()) for (const { id } of waiting) " +
          `replica.proposalResults.push({ id, type: "not-applied", reason: "superseded", leader: undefined }); replica.proposals.clear(); replica.openProposals = 0; }`,
      },
    ],
  },
  {
    name: "T2: followers refuse the successor that their leader has asked to campaign",
    breaks: ["handover"],
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: "if (transferFrom !== undefined && same",
        replace: "if (transferFrom === undefined && same",
      },
    ],
  },
  {
    name: "T2: a follower that lacks entries is asked to take over",
    breaks: ["handover"],
    edits: [
      {
        file: `${CORE}transfer.ts`,
        find: `find(
    ({ match }) => match === replica.log.last,
  )`,
        replace: "find(({ match }) => match > 0)",
      },
    ],
  },
  {
    name: "T3: after a failed transfer, the leader still refuses proposals",
    breaks: ["handover"],
    edits: [
      {
        file: `${CORE}transfer.ts`,
        find: `  mark("transfer-given-up");\n  role.transfer = undefined;`,
        replace: `  mark("transfer-given-up");`,
      },
    ],
  },
  {
    name: "R2: if a voter does not confirm a read, the other voters are not asked",
    edits: [
      {
        file: `${CORE}reads.ts`,
        find: "  if (oldest === undefined || oldest.seq",
        replace: "  if (oldest === undefined || now >= 0 || oldest.seq",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "12: entries follow a configuration that is not decided (M3)",
    breaks: ["membership"],
    edits: [
      {
        file: `${CORE}leader.ts`,
        find: "if (replica.pendingConfig !== undefined) {",
        replace: "if (replica.pendingConfig !== undefined && replica.node < 0) {",
      },
    ],
    tests: ["test/unit/paxos/core/membership.test.ts"],
  },
  {
    name: "24: the votes of learners are counted",
    breaks: ["membership"],
    edits: [
      {
        file: `${CORE}model/configuration.ts`,
        find: 'members.filter(({ role }) => role === "voter").map(({ id }) => id);',
        replace: "members.filter(({ role }) => role !== undefined).map(({ id }) => id);",
      },
    ],
  },
  {
    name: "M4: a removed member is not notified",
    breaks: ["membership"],
    edits: [
      {
        file: `${CORE}membership.ts`,
        find: `    mark("peer-removed");
    sendDecided(replica, role, id);`,
        replace: `    mark("peer-removed");`,
      },
    ],
    tests: ["test/unit/paxos/core/membership.test.ts"],
  },
  {
    name: "M6: a change is complete before others know that it is decided",
    breaks: ["membership"],
    edits: [
      {
        file: `${CORE}membership.ts`,
        find: "replica.decidedThrough < change.slot || !isComplete(replica)) return;",
        replace: "replica.decidedThrough < change.slot) return;",
      },
    ],
    tests: ["test/unit/paxos/core/membership.test.ts"],
  },
  {
    name: "W7: entries that an in-flight write replaces count as stored",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/model/image.ts",
        find: "for (const { keeps } of this.#inFlight) through = minSlot(through, keeps);",
        replace: "",
      },
    ],
  },
  {
    name: "A2: a stale sync replaces decided entries",
    breaks: ["agreement"],
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: "if (cutFrom <= replica.decidedThrough) return rejectStaleSync(replica, from, m);",
        replace: "",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "A2: a stale sync is requested again if its base contradicts a decided entry",
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: "if (m.base <= replica.decidedThrough) return rejectStaleSync(replica, from, m);",
        replace: "",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "A2, A4: a deposed leader's entries always agree with the compacted part of the log",
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: "return end > match && end < log.compactedThrough;",
        replace: "return false;",
      },
    ],
    tests: ["test/sim/paxos/compacting-scopes.test.ts"],
  },
  {
    name: "A2: a sync that ends in the compacted part of the log is acknowledged",
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: 'requestSyncFromDecided(replica, follower);\n    return replica.drop(from, "sync", "stale");',
        replace: "",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "A4: an accept that ends in the compacted part of the log is acknowledged",
    edits: [
      {
        file: `${CORE}acceptor.ts`,
        find: 'requestSyncFromDecided(replica, follower);\n    return replica.drop(from, "accept", "stale");',
        replace: "",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
];
