/** Deliberate bugs in Multi-Paxos that show only in rare states. */
import type { Mutant } from "./mutant.ts";

const PROPERTY = ["test/sim/paxos/replica-commands.property.test.ts"] as const;

export const REPLICA_MUTANTS: readonly Mutant[] = [
  {
    name: "replicas: learners confirm reads (R3)",
    breaks: ["barrier"],
    edits: [
      {
        file: "src/paxos/core/reads.ts",
        find: "const echoes = replica.voters.map((id) =>",
        replace: "const echoes = [replica.node, ...replica.others].map((id) =>",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a deposed leader's entries agree with every compacted slot (A2, A4)",
    edits: [
      {
        file: "src/paxos/core/acceptor.ts",
        find: "return end > match && end < log.compactedThrough;",
        replace: "return false;",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: an undecided start entry suffices for reads (R1)",
    breaks: ["barrier"],
    edits: [
      {
        file: "src/paxos/core/reads.ts",
        find: "if (!isEstablished(replica, role)) {",
        replace: "if (role.startSlot === undefined) {",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a read takes the reply to an earlier process (R4)",
    breaks: ["barrier"],
    edits: [
      {
        file: "src/paxos/core/reads.ts",
        find: "const waiting = m.id.boot === replica.boot ? replica.forwarded.get(m.id.count) : undefined;",
        replace: "const waiting = replica.forwarded.get(m.id.count);",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a snapshot that keeps the tail also keeps the old configuration (S2)",
    breaks: ["membership"],
    edits: [
      {
        file: "src/paxos/core/snapshots.ts",
        find: "replica.setDecided(meta.slot, meta.configuration);",
        replace: "replica.setDecided(meta.slot, keepTail ? undefined : meta.configuration);",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a follower that is out of step trusts a decision (D3)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/acceptor.ts",
        find: `  if (follower.synced) advanceDecided(replica, minSlot(through, follower.match));
  // Otherwise an idle leader would not notice that this node has restarted.
  else requestSync(follower);`,
        replace: `  advanceDecided(replica, minSlot(through, replica.log.last));
  // Otherwise an idle leader would not notice that this node has restarted.
  if (!follower.synced) requestSync(follower);`,
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a leader counts an acknowledgement of its earlier ballot (A5)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/leader.ts",
        find: `  if (peer === undefined || !sameBallot(m.ballot, role.ballot)) {
    return replica.drop(from, "accepted", "other-ballot");`,
        replace: `  if (peer === undefined || m.ballot.node !== role.ballot.node) {
    return replica.drop(from, "accepted", "other-ballot");`,
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a restart forgets an undecided configuration (M3)",
    breaks: ["membership"],
    edits: [
      {
        file: "src/paxos/core/state.ts",
        find: `    this.pendingConfig = this.#findPendingConfig();
    this.snapshots = newSnapshots(recovered);`,
        replace: "    this.snapshots = newSnapshots(recovered);",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a snapshot records the newest configuration (S2)",
    breaks: ["membership"],
    edits: [
      {
        file: "src/paxos/turn/snapshots.ts",
        find: "return { slot, origin, chain, configuration, view: machine.capture() };",
        replace: `const view = machine.capture();
    return { slot, origin, chain, configuration: replica.state.configuration, view };`,
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a read ends before its entries are applied (R3)",
    breaks: ["barrier"],
    edits: [
      {
        file: "src/paxos/turn/waiting-reads.ts",
        find: "if (read.through <= this.#appliedThrough) {",
        replace: "if (read.through <= this.#replica.handedOut) {",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a candidate uses the quorum size of its own configuration (P5)",
    breaks: ["membership"],
    edits: [
      {
        file: "src/paxos/core/candidate.ts",
        find: "if (count < quorumOf(newest)) return;",
        replace: "if (count < replica.quorum) return;",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a sync keeps the undecided entries after its end (A2)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/acceptor.ts",
        find: "const cutFrom = differs?.slot ?? slot(maxSlot(end, replica.decidedThrough) + 1);",
        replace: "const cutFrom = differs?.slot ?? slot(log.last + 1);",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a follower stays in step after a snapshot (S2)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/snapshots.ts",
        find: `  role.synced = false;
  role.match = slot(0);`,
        replace: "",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a tail is served after a promise to another candidate (P6)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/catchup.ts",
        find: `      !sameBallot(m.ballot, replica.promised) ||
      !sameBallot(m.ballot, durable.promised)`,
        replace: "      false",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a tail is served although its base differs (P6)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/catchup.ts",
        find: "if (m.after > log.last || !log.agrees(m.after, m.afterOrigin)) {",
        replace: "if (m.after > log.last) {",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a decided proposal that a snapshot covers is reported as not applied (D4)",
    breaks: ["outcomes"],
    edits: [
      {
        file: "src/paxos/turn/turn.ts",
        find: 'this.#settled.push({ id, outcome: { type: "unknown", reason: "snapshot" } });',
        replace:
          'this.#settled.push({ id, outcome: { type: "not-applied", reason: "superseded" } });',
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: an aborted proposal whose entry was removed is reported as not applied (D4)",
    breaks: ["outcomes"],
    edits: [
      {
        file: "src/paxos/turn/turn.ts",
        find: 'this.#settled.push({ id, outcome: { type: "unknown", reason: "aborted" } });',
        replace: `const { proposals, log } = this.replica.state;
          const isRemoved = [...proposals].some(([at, waiting]) =>
            waiting.some((each) => each.id === id && !log.agrees(at, each.origin)),
          );
          const type = isRemoved ? "not-applied" : "unknown";
          this.#settled.push({ id, outcome: { type, reason: "aborted" } });`,
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a candidate takes facts of a higher ballot (P7)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/candidate.ts",
        find: "if (m.entries.some((entry) => compareBallots(entry.origin, role.ballot) >= 0)) {",
        replace: "if (false) {",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: the origin at the base of a sync is not checked (A2)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/acceptor.ts",
        find: "if (m.base > log.last || !log.agrees(m.base, m.baseOrigin)) {",
        replace: "if (m.base > log.last) {",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a truncation removes the origins of only one ballot (INV-3)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/log.ts",
        find: "while ((this.#runs.at(-1)?.from ?? 0) >= from) this.#runs.pop();",
        replace: "if ((this.#runs.at(-1)?.from ?? 0) >= from) this.#runs.pop();",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: logs are ranked by the round of their ballot alone (P5)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/candidate.ts",
        find: ": compareBallots(info.accepted, best.accepted) || info.last - best.last;",
        replace: ": info.accepted.round - best.accepted.round || info.last - best.last;",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a successor that cannot lead campaigns (T2)",
    breaks: ["handover"],
    edits: [
      {
        file: "src/paxos/core/transfer.ts",
        find: "const canLead = canCampaign(replica) && !isBehindStalledLanes(replica);",
        replace:
          "const canLead = replica.probation === undefined && !isBehindStalledLanes(replica);",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a promise assumes that the candidate's log is a prefix (P3)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/durable-replies.ts",
        find: "const sameLog = order === 0 && log.agrees(prepare.last, prepare.lastOrigin);",
        replace: "const sameLog = order === 0 && prepare.last <= log.last;",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: entries are loaded while a snapshot is being installed (S3)",
    edits: [
      {
        file: "src/paxos/turn/applier.ts",
        find: "this.#replica.state.snapshots.installing === undefined",
        replace: "!this.#replica.state.snapshots.missing",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a start caches the last compacted entry (S4)",
    edits: [
      {
        file: "src/paxos/core/log.ts",
        find: "this.#cache = tail.filter((entry) => entry.slot > image.compactedThrough);",
        replace: "this.#cache = tail.filter((entry) => entry.slot >= image.compactedThrough);",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a configuration that a snapshot has removed stays pending (S2)",
    breaks: ["membership"],
    edits: [
      {
        file: "src/paxos/core/state.ts",
        find: `    const { pendingConfig, log } = this;
    if (pendingConfig !== undefined && (pendingConfig <= through || pendingConfig > log.last)) {`,
        replace: `    const { pendingConfig } = this;
    if (pendingConfig !== undefined && pendingConfig <= through) {`,
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a candidate continues its fetch with a full disk (F6)",
    breaks: ["full-disk"],
    edits: [
      {
        file: "src/paxos/core/election.ts",
        find: 'else becomeFollower(replica, "full-disk");',
        replace:
          'else if (replica.role.phase !== "recovering") becomeFollower(replica, "full-disk");',
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a sync may remove the last fact (A2)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/acceptor.ts",
        find: "if (cutFrom <= replica.decidedThrough) return rejectStaleSync(replica, from, m);",
        replace: "if (cutFrom < replica.decidedThrough) return rejectStaleSync(replica, from, m);",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a fetch takes the reply to an earlier process (C2)",
    breaks: ["agreement"],
    edits: [
      {
        file: "src/paxos/core/fetches.ts",
        find: "return pending.from === from && sameRequest(pending.id, m.id);",
        replace:
          "return pending.from === from && sameRequest(pending.id, { ...m.id, boot: pending.id.boot });",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "replicas: a follower in step at an old slot waits for the next entry (D3)",
    edits: [
      {
        file: "src/paxos/core/heartbeat.ts",
        find: "replica.decidedThrough < Math.min(m.decidedThrough, replica.log.last)",
        replace: "false",
      },
    ],
  },
  {
    name: "replicas: a read that a snapshot has overtaken counts as a lost entry (S3)",
    edits: [
      {
        file: "src/paxos/turn/applier.ts",
        find: "this.#missing = this.#loadingFrom;",
        replace: "this.#missing = slot(this.#applied.slot + 1);",
      },
    ],
    tests: ["test/unit/paxos/core/late-load.test.ts"],
  },
];
