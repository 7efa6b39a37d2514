/**
 * Tracks which endpoints lead, for a client whose requests any node serves.
 *
 * A node responds to nothing while it runs a slow query, so the client cannot ask once a request is
 * overdue. It sends a probe ahead of the request instead, and the request does not wait for it.
 */
import type { Epoch } from "../../lib/base/epoch.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import { readBound } from "../answers.ts";
import type { Messages, Reply } from "../connection/transport.ts";
import { type Attempt, type AttemptContext, attempt } from "./attempt.ts";

/**
 * The ages of a role, in attempt timeouts, at which a request refreshes it and discards it. Between
 * them, the role stays valid while the probe waits behind a slow query.
 */
const AGES = { refresh: 1, discard: 5 };

export type Role =
  | { readonly status: "leader"; readonly epoch: Epoch }
  /** The endpoint has responded, but not as the leader. A proxy may also have refused the probe. */
  | { readonly status: "follower" }
  | { readonly status: "unknown" };

type ProbeResponse = Messages["getCurrentMaxSafe"]["response"];

export class NodeRoles {
  readonly #context: AttemptContext;
  readonly #known = new Map<Endpoint, { readonly role: Role; readonly learnedAt: number }>();
  /** At most one per endpoint. */
  readonly #probes = new Map<Endpoint, Attempt<unknown>>();

  constructor(context: AttemptContext) {
    this.#context = context;
  }

  roleOf(endpoint: Endpoint): Role {
    return this.#known.get(endpoint)?.role ?? { status: "unknown" };
  }

  /** Probes an endpoint unless its role is recent. Call this before sending a request there. */
  refresh(endpoint: Endpoint): void {
    const { timers, timeoutMs } = this.#context;
    const learnedAt = this.#known.get(endpoint)?.learnedAt ?? Number.NEGATIVE_INFINITY;
    const age = (timers.now() - learnedAt) / timeoutMs;
    if (age < AGES.refresh || this.#probes.has(endpoint)) return;
    if (age >= AGES.discard) this.#known.delete(endpoint);
    const probe = sendProbe(this.#context, endpoint);
    this.#probes.set(endpoint, probe);
    void probe.reply.then((reply) => {
      this.#probes.delete(endpoint);
      this.record(endpoint, reply);
    });
  }

  /** Records the reply to a probe. */
  record(endpoint: Endpoint, reply: Reply<ProbeResponse>): void {
    if (reply.type === "lost") return;
    this.#known.set(endpoint, { role: readRole(reply), learnedAt: this.#context.timers.now() });
  }

  /** A probe at a silent node would otherwise keep the process alive. */
  stopProbe(endpoint: Endpoint): void {
    this.#probes.get(endpoint)?.abandon("the role is no longer needed", "keep");
  }
}

/** Asks a node whether it leads, with a method that every server has and every user may call. */
export function sendProbe(context: AttemptContext, endpoint: Endpoint): Attempt<ProbeResponse> {
  return attempt(context, endpoint, "getCurrentMaxSafe", () => ({}), Number.POSITIVE_INFINITY);
}

export function readRole(reply: Reply<ProbeResponse>): Role {
  if (reply.type === "lost") return { status: "unknown" };
  if (reply.type !== "answer") return { status: "follower" };
  const { maxSafePhysicalMs, epochHi, epochLo } = reply.value;
  const reading = readBound(maxSafePhysicalMs, epochHi, epochLo);
  if (reading.type !== "value") return { status: "follower" };
  return { status: "leader", epoch: reading.value.epoch };
}
