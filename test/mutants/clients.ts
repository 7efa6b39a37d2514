/** Deliberate bugs in the calls of `connect` clients. */
import type { Mutant } from "./mutant.ts";

const INVARIANTS = ["test/sim/app/client-invariants.test.ts"] as const;
const SESSIONS = ["test/sim/app/client-sessions.test.ts"] as const;
const SILENT_NODES = ["test/sim/app/silent-nodes.test.ts"] as const;

const CLIENT = "src/client/app/machine-session.ts";
const NODE = "src/app/remote/session-calls.ts";
const DRAFT = "src/machine/sessions/client-draft.ts";

export const CLIENT_MUTANTS: readonly Mutant[] = [
  {
    name: "connect: a batch creates its session",
    breaks: ["remote-calls"],
    edits: [
      {
        file: DRAFT,
        find: "this.#stored.get(id)",
        replace: 'this.#stored.get(id) ?? { user: "", applied: 0, results: new Map() }',
      },
      {
        file: "src/machine/stored-machine.ts",
        find: "clients.get(clientIdOf(id))",
        replace: '(clients.get(clientIdOf(id)) ?? clients.open(clientIdOf(id), ""))',
      },
    ],
    tests: SESSIONS,
  },
  {
    name: "connect: serials restart after a reconnect",
    breaks: ["remote-calls"],
    edits: [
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
    ],
    tests: INVARIANTS,
  },
  {
    name: "connect: a resent call is refused as having no effect",
    breaks: ["remote-calls"],
    edits: [
      {
        file: CLIENT,
        find: "this.#waiting.abandon(call, error, why);",
        replace: "this.#waiting.reject(call, error);",
      },
    ],
    tests: INVARIANTS,
  },
  {
    name: "connect: a sent call moves to the next session",
    breaks: ["remote-calls"],
    edits: [
      {
        file: CLIENT,
        find: "this.#waiting.abandon(call, undefined, why);",
        replace: "",
      },
    ],
    tests: INVARIANTS,
  },
  {
    name: "connect: each replica ends sessions by its own clock",
    breaks: ["vanished-clients"],
    edits: [
      {
        file: "src/app/node/hosted-machine.ts",
        find: "this.#expiry.runUpkeep(this.machine.state.clients)",
        replace:
          "this.#expiry.runUpkeep(this.machine.state.clients).filter((ended) => this.machine.state.clients.apply({ opened: [], ended }))",
      },
    ],
    tests: INVARIANTS,
  },
  {
    name: "connect: another user's session is accepted",
    breaks: ["rights"],
    edits: [
      {
        file: NODE,
        find: 'session.user === (nameUser(admitted) ?? "")',
        replace: "true",
      },
    ],
    tests: INVARIANTS,
  },
  {
    name: "connect: a query skips the barrier",
    breaks: ["remote-calls"],
    edits: [
      {
        file: "src/app/calls/queries.ts",
        find: "await reads.until(",
        replace: "void Array.of(",
      },
    ],
    tests: INVARIANTS,
  },
  {
    name: "connect: a snapshot omits the sessions",
    breaks: ["remote-calls"],
    edits: [
      {
        file: "src/machine/snapshot.ts",
        find: "yield* encodeClients(state.clients);",
        replace: "",
      },
    ],
    tests: INVARIANTS,
  },
  {
    name: "connect: a restored cluster accepts the old sessions",
    breaks: ["remote-calls"],
    edits: [
      {
        file: NODE,
        find: "!id.startsWith(toClientPrefix(clusterId))",
        replace: "false",
      },
    ],
    tests: INVARIANTS,
  },
  {
    name: "connect: new calls are sent during an outage",
    edits: [
      {
        file: CLIENT,
        find: "this.#failures > 0 && !this.#isSent(call)",
        replace: "false",
      },
    ],
    tests: SESSIONS,
  },
  {
    name: "connect: an attempt waits for a leader that has been replaced",
    edits: [
      {
        file: "src/client/app/nodes.ts",
        find: "this.#watch.begin(running, method);",
        replace: "void method;",
      },
    ],
    tests: SILENT_NODES,
  },
  {
    name: "connect: a slow follower is left for the leader",
    edits: [
      {
        file: "src/client/app/nodes.ts",
        find: "this.#roles.refresh(endpoint);",
        replace: "void endpoint;",
      },
    ],
    tests: SILENT_NODES,
  },
  {
    name: "connect: a moved request is abandoned again",
    edits: [
      {
        file: "src/client/app/nodes.ts",
        find: "this.#findSuccessor() === undefined",
        replace: "true",
      },
    ],
    tests: SILENT_NODES,
  },
  {
    name: "connect: the wall clock is ignored",
    edits: [
      {
        file: CLIENT,
        find: "wall - usedAt.wall",
        replace: "0",
      },
    ],
    tests: SESSIONS,
  },
  {
    name: "connect: a session counts as used when its response is read",
    edits: [
      {
        file: CLIENT,
        find: "this.#copies.get(call)?.firstSentAt ?? session.usedAt",
        replace: "this.#readClocks()",
      },
    ],
    tests: SESSIONS,
  },
  {
    name: "connect: a session holds any amount of results",
    breaks: ["vanished-clients"],
    edits: [
      {
        file: DRAFT,
        find: "heldBytes >= HELD_BYTES_MAX",
        replace: "false",
      },
    ],
    tests: SESSIONS,
  },
  {
    name: "connect: new sessions take all of a user's room",
    breaks: ["vanished-clients"],
    edits: [
      {
        file: DRAFT,
        find: "this.#findLackOfRoom(user, OPENING_SHARE)",
        replace: "this.#findLackOfRoom(user, 1)",
      },
    ],
    tests: SESSIONS,
  },
  {
    name: "connect: a call loses its claim",
    breaks: ["commands"],
    edits: [
      {
        file: "src/client/app/connect.ts",
        find: "const claim = readClaim(input, options);",
        replace: "const claim = void readClaim(input, options);",
      },
    ],
    tests: ["test/unit/app/remote/claims.test.ts"],
  },
];
