/** Deliberate bugs that need two features at once, such as a refusal and a retry. */
import type { Guarantee } from "./guarantees.ts";
import type { Mutant } from "./mutant.ts";

const FORK = "src/machine/fork.ts";
const CLAIM_RULES = "src/oracle/rules/claims/rules.ts";
const CLAIM_SEQ = "src/server/rpc/claim-seq.ts";
const SNAPSHOTS = "src/paxos/core/snapshots.ts";
const COMMANDS = "src/server/requests/commands.ts";
const BACKLOG = "src/machine/backlog.ts";
const BUFFER = "src/app/archive/writing/feed-buffer.ts";

function foundBy(test: string, ...breaks: readonly Guarantee[]) {
  return (name: string, file: string, find: string, replace: string): Mutant => ({
    name: `crossings: ${name}`,
    breaks,
    edits: [{ file, find, replace }],
    tests: [`test/${test}.property.test.ts`],
  });
}

const inRounds = foundBy("unit/machine/sessions", "commands");
const inApplications = foundBy("sim/app/refusals", "commands");
const inRules = foundBy("unit/oracle/claim-model", "one-block");
const inBatches = foundBy("unit/server/refusals", "claims");
const inAbsences = foundBy("sim/paxos/replica-commands", "outcomes");
const inContention = foundBy("unit/server/monotonic");
const inFeeds = foundBy("unit/machine/backlog");

export const CROSSING_MUTANTS: readonly Mutant[] = [
  inRounds(
    "a claim is remembered although the quota has refused its call",
    FORK,
    "      const full = isBookkeeping(command)",
    "if (claimed !== undefined) this.#claims.add(claimed); const full = isBookkeeping(command)",
  ),
  inRounds(
    "a call that the quota has refused keeps its numbers",
    FORK,
    "      if (full !== undefined) {",
    "if (full !== undefined) { if (claim) for (const each of sequences) this.#oracle.change(each);",
  ),
  inRounds(
    "a full feed keeps a repeat from its result",
    FORK,
    "if (repeated !== undefined) {",
    "if (repeated !== undefined && !this.#feed.findRefusal(this.#tables)) {",
  ),
  inRounds(
    "the claims in flight do not count towards the quota",
    FORK,
    "        growth += sizeOfClaim(claimed);\n      }",
    "}",
  ),
  inRounds(
    "only the claims of two rounds in flight are known",
    FORK,
    "        this.#claims.add(claimed);\n        growth",
    "if (new Set(this.#unapplied.map((each) => each.timestamp / 1000n)).size < 3) this.#claims.add(claimed); growth",
  ),
  inApplications(
    "a refused call uses up the quota of its round",
    "src/app/members/memory.ts",
    "      if (growth > 0 && stateBytes + growth > maxStateBytes) {",
    "if (growth > 0 && stateBytes + growth > maxStateBytes) { stateBytes += growth;",
  ),
  inApplications(
    "a full state keeps a repeat from its result",
    FORK,
    "const repeated = claim &&",
    "const repeated = (quota(400) || quota(-400) ? undefined : claim) &&",
  ),
  inRules(
    "a full session refuses a retry",
    CLAIM_RULES,
    "if (known !== undefined) return toAnswer(known, true);",
    "if (known !== undefined && claims.answersOf(id) < SESSION_ANSWERS_MAX) return toAnswer(known, true);",
  ),
  inRules(
    "a session forgets a refusal at the limit of keys",
    CLAIM_RULES,
    '  draft.change({ type: "session-answer", id, serial, outcome });',
    'if (outcome.type !== "refused" || outcome.refusal.reason !== "key-limit") draft.change({ type: "session-answer", id, serial, outcome });',
  ),
  inRules(
    "a batch takes its existing keys before the limit refuses a new one",
    "src/oracle/rules/sequence.ts",
    "      created += 1;",
    "created += 1; const [known] = group; const old = known && draft.sequence(known.key); if (old && draft.sequenceCount >= limits.maxKeys) draft.change({ type: 'sequence', key: known.key, first: old.first, next: old.next + 1n });",
  ),
  inBatches(
    "a denied request is submitted with the rest of its batch",
    CLAIM_SEQ,
    "      : await answerAll(serving, allowed, user);",
    ": await answerAll(serving, [...allowed, ...requests.filter((_, at) => denials[at])], user);",
  ),
  inBatches(
    "a server whose claims are full refuses their retries",
    "src/server/requests/claims.ts",
    "    this.#warnOfSeconds(received);",
    'if ((claims?.count ?? 0) >= settings.maxClaims && received.every(({ type }) => type === "claim")) return failed(Status.RESOURCE_EXHAUSTED, "full");',
  ),
  inAbsences(
    "a snapshot refuses the proposals below the node's promise",
    SNAPSHOTS,
    "dropOvertaken(replica, meta.origin);",
    "dropOvertaken(replica, replica.promised);",
  ),
  inAbsences(
    "a snapshot refuses the proposals that it covers",
    SNAPSHOTS,
    'push({ id, type: "unknown" });',
    'push(sameBallot(waiting[0].origin, replica.promised) ? { id, type: "unknown" } : { id, type: "not-applied", reason: "superseded" });',
  ),
  inAbsences(
    "a compaction refuses the proposals below the node's promise",
    SNAPSHOTS,
    "  log.compact(target);",
    "log.compact(target); dropOvertaken(replica, replica.promised);",
  ),
  inContention(
    "the queue of a lease ends with its first request",
    COMMANDS,
    "if (this.#queues.get(subject) === end) this",
    'if (subject.startsWith("lease ") || this.#queues.get(subject) === end) this',
  ),
  inContention(
    "the queue of a key ends with its first request",
    COMMANDS,
    "if (this.#queues.get(subject) === end) this",
    'if (subject.startsWith("sequence ") || this.#queues.get(subject) === end) this',
  ),
  inContention(
    "a third request waits only for the first",
    COMMANDS,
    "    this.#queues.set(subject, end);",
    "if (before === undefined) this.#queues.set(subject, end);",
  ),
  inContention(
    "an acquisition ignores the floor after its leadership has ended",
    "src/server/requests/leases.ts",
    " || gate.leadership?.window !== window)",
    ")",
  ),
  inFeeds("the feed grows for the fastest consumer", BACKLOG, '"held")[0];', '"held").at(-1);'),
  inFeeds(
    "the feed is shortened once one consumer has caught up",
    BACKLOG,
    "return listBacklogs(tables).every(({ bytes }) => bytes <= room);",
    "return (listBacklogs(tables).at(-1)?.bytes ?? 0) <= room;",
  ),
  inFeeds(
    "a flush releases the changes that arrive during it",
    BUFFER,
    "Math.max(this.#safeBytes, addedBytes);",
    "this.#addedBytes;",
  ),
  inFeeds(
    "a feed that shrinks drops what the archive lacks",
    BUFFER,
    "if (unsafeBytes > 0 && ",
    "if (false && ",
  ),
  inFeeds(
    "a second burst during a flush is not buffered",
    BUFFER,
    "if (unsafeBytes > limit && ",
    "if (this.#clones.length < 3 && unsafeBytes > limit && ",
  ),
];
