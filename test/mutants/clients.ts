/** Deliberate bugs in the calls of `connect` clients. */
import type { Mutant } from "./mutant.ts";

const INVARIANTS = ["test/sim/app/client-invariants.test.ts"] as const;
const SESSIONS = ["test/sim/app/client-sessions.test.ts"] as const;

const CLIENT = "src/client/app/machine-session.ts";
const NODE = "src/app/remote/session-calls.ts";
const DRAFT = "src/machine/clients/client-draft.ts";

function mutant(name: string, tests: Mutant["tests"], ...edits: Mutant["edits"]): Mutant {
  return { name: `connect: ${name}`, tests, edits };
}

export const CLIENT_MUTANTS: readonly Mutant[] = [
  mutant(
    "a batch creates its session",
    SESSIONS,
    {
      file: DRAFT,
      find: "this.#stored.get(id)",
      replace: 'this.#stored.get(id) ?? { user: "", applied: 0, results: new Map() }',
    },
    {
      file: "src/machine/stored-machine.ts",
      find: "clients.get(id.disk)",
      replace: '(clients.get(id.disk) ?? clients.open(id.disk, ""))',
    },
  ),
  mutant(
    "serials restart after a reconnect",
    INVARIANTS,
    {
      file: "src/client/app/waiting-calls.ts",
      find: "get lastSerial(): number {",
      replace:
        "restart() { if (this.size === 0) this.#lastSerial = 0; } get lastSerial(): number {",
    },
    {
      file: CLIENT,
      find: "this.#failures = hasProgressed ? 0 : this.#failures + 1;",
      replace:
        "if (this.#failures > 0) this.#waiting.restart(); this.#failures = hasProgressed ? 0 : this.#failures + 1;",
    },
  ),
  mutant("a resent call is refused as having no effect", INVARIANTS, {
    file: CLIENT,
    find: "this.#waiting.abandon(call, outcome.error, why);",
    replace: "this.#waiting.reject(call, outcome.error);",
  }),
  mutant("a sent call moves to the next session", INVARIANTS, {
    file: CLIENT,
    find: "this.#waiting.abandon(call, undefined, why);",
    replace: "",
  }),
  mutant("each replica ends sessions by its own clock", INVARIANTS, {
    file: "src/app/hosted-machine.ts",
    find: "this.#expiry.runUpkeep(this.machine.state.clients)",
    replace:
      "this.#expiry.runUpkeep(this.machine.state.clients).filter((ended) => this.machine.state.clients.apply({ opened: [], ended }))",
  }),
  mutant("another user's session is accepted", INVARIANTS, {
    file: NODE,
    find: 'session.user === (nameUser(admitted) ?? "")',
    replace: "true",
  }),
  mutant("a query skips the barrier", INVARIANTS, {
    file: "src/app/remote/queries.ts",
    find: "this.#reads.until(evaluate, () => true, limits)",
    replace: "evaluate()",
  }),
  mutant("a snapshot omits the sessions", INVARIANTS, {
    file: "src/machine/state.ts",
    find: "yield* encodeClients(state.clients);",
    replace: "",
  }),
  mutant("a restored cluster accepts the old sessions", INVARIANTS, {
    file: NODE,
    find: "!id.startsWith(toClientPrefix(clusterId))",
    replace: "false",
  }),
  mutant("new calls are sent during an outage", SESSIONS, {
    file: CLIENT,
    find: "this.#failures > 0 && !this.#isSent(call)",
    replace: "false",
  }),
  mutant("the wall clock is ignored", SESSIONS, {
    file: CLIENT,
    find: "wall - usedAt.wall",
    replace: "0",
  }),
  mutant("a session counts as used when its response is read", SESSIONS, {
    file: CLIENT,
    find: "this.#copies.get(call)?.firstSentAt ?? session.usedAt",
    replace: "this.#readClocks()",
  }),
  mutant("a session holds any amount of results", SESSIONS, {
    file: DRAFT,
    find: "heldBytes >= HELD_BYTES_MAX",
    replace: "false",
  }),
  mutant("new sessions take all of a user's room", SESSIONS, {
    file: DRAFT,
    find: "this.#checkRoom(user, OPENING_SHARE)",
    replace: "this.#checkRoom(user, 1)",
  }),
  mutant("a snapshot forgets that there were sessions", SESSIONS, {
    file: "src/machine/state.ts",
    find: "clients.isUsed && clients.size === 0",
    replace: "false",
  }),
];
