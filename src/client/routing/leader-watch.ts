/**
 * Finds the successor of a leader that has fallen silent without closing its connections.
 *
 * Silence alone does not end an attempt, because the node may only be slow. While an attempt is
 * overdue, the watch probes the other nodes with `GetCurrentMaxSafe`, which every server supports
 * and every user may call. The attempt ends only when another node answers as the leader. A call
 * therefore still has one attempt at a time, and its responses cannot race.
 *
 * A follower can serve an application's requests, so another node's leadership is no reason to leave
 * it. For such a client, `NodeRoles` tells a replaced leader from a slow follower.
 *
 * One timer serves all attempts, and it runs only while there are any.
 */
import type { Epoch } from "../../lib/base/epoch.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import type { Method, Reply } from "../connection/transport.ts";
import type { Attempt, AttemptContext } from "./attempt.ts";
import type { Leader, LeaderCache } from "./leader-cache.ts";
import { type NodeRoles, readRole, sendProbe } from "./node-roles.ts";
import { readHint } from "./search.ts";
import { REPEATS } from "./verdict.ts";

/** The interval between checks is this fraction of the attempt timeout, and at least `minMs`. */
const INTERVAL = { fraction: 1 / 20, minMs: 100 };
/** An attempt is overdue at its second check, when it has lasted at least one whole interval. */
const OVERDUE_CHECKS = 2;

export interface LeaderWatchContext extends AttemptContext {
  readonly endpoints: readonly Endpoint[];
  /** Whether connections are encrypted. */
  readonly secure: boolean;
  readonly leaders: LeaderCache;
  /** Present if any node serves the requests. Such a client follows no hints. */
  readonly roles?: NodeRoles;
}

interface Watched {
  readonly attempt: Attempt<unknown>;
  readonly method: Method;
  /** The epoch in which the attempt's node was believed to lead when the attempt began. */
  readonly epoch: Epoch | undefined;
  /** The number of checks until the attempt is overdue. */
  checksLeft: number;
}

export class LeaderWatch {
  readonly #context: LeaderWatchContext;
  readonly #intervalMs: number;
  readonly #watched = new Map<Attempt<unknown>, Watched>();
  /** At most one per endpoint. */
  readonly #probes = new Map<Endpoint, Attempt<unknown>>();
  /** The endpoints that have responded since the last check. */
  readonly #heard = new Set<Endpoint>();
  /**
   * The endpoints that were last found silent, and have not responded since. A new attempt at one
   * of them is overdue at its first check.
   */
  #silent = new Set<Endpoint>();
  #isScheduled = false;

  constructor(context: LeaderWatchContext) {
    this.#context = context;
    this.#intervalMs = Math.max(INTERVAL.minMs, context.timeoutMs * INTERVAL.fraction);
  }

  /**
   * Watches an attempt until `end` is called.
   * @param heldMs How long the request asks the server to delay its response.
   */
  begin(attempt: Attempt<unknown>, method: Method, heldMs = 0): void {
    const { endpoints, leaders } = this.#context;
    const { endpoint } = attempt;
    if (endpoints.length === 1 && endpoints[0] === endpoint) return;
    const checksLeft = this.#silent.has(endpoint)
      ? 1
      : OVERDUE_CHECKS + Math.ceil(heldMs / this.#intervalMs);
    this.#watched.set(attempt, { attempt, method, epoch: leaders.epochOf(endpoint), checksLeft });
    this.#schedule();
  }

  end(attempt: Attempt<unknown>, reply: Reply<unknown>): void {
    this.#watched.delete(attempt);
    if (reply.type !== "lost") {
      if (this.#isScheduled) this.#heard.add(attempt.endpoint);
      this.#silent.delete(attempt.endpoint);
    }
    if (this.#watched.size === 0 && this.#probes.size > 0) this.#stopProbes();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#context.timers.after(this.#intervalMs, () => this.#check());
  }

  #check(): void {
    this.#isScheduled = false;
    const silent = new Set<Endpoint>();
    for (const watched of this.#watched.values()) {
      const { endpoint } = watched.attempt;
      watched.checksLeft -= 1;
      if (watched.checksLeft > 0 || this.#heard.has(endpoint)) continue;
      if (this.#context.roles?.roleOf(endpoint).status !== "follower") silent.add(endpoint);
    }
    this.#heard.clear();
    if (this.#watched.size > 0) this.#schedule();
    if (silent.size === 0) return this.#stopProbes();
    this.#silent = silent;
    for (const endpoint of this.#context.endpoints) void this.#probe(endpoint);
  }

  /** Asks a node whether it leads. The hint of a configured node is followed for one hop. */
  async #probe(endpoint: Endpoint): Promise<void> {
    if (this.#silent.has(endpoint) || this.#probes.has(endpoint)) return;
    const { endpoints, secure, metrics, roles } = this.#context;
    const probe = sendProbe(this.#context, endpoint);
    this.#probes.set(endpoint, probe);
    const reply = await probe.reply;
    this.#probes.delete(endpoint);
    roles?.record(endpoint, reply);
    const role = readRole(reply);
    if (role.status === "leader") return this.#onLeader(endpoint, role.epoch);
    if (reply.type !== "answer" || roles !== undefined) return;
    const hint = readHint(reply.hint, secure, metrics);
    if (hint === undefined || !endpoints.includes(endpoint) || endpoints.includes(hint.endpoint)) {
      return;
    }
    if (this.#findMisdirected(hint).length > 0) await this.#probe(hint.endpoint);
  }

  #onLeader(endpoint: Endpoint, epoch: Epoch): void {
    const { leaders, timers } = this.#context;
    const misdirected = this.#findMisdirected({ endpoint, epoch });
    if (misdirected.length === 0 || !leaders.recordAnswer(endpoint, epoch, timers.now())) return;
    for (const { attempt, method } of misdirected) {
      this.#watched.delete(attempt);
      // Such a request cannot be sent again, and only the silent node can report its outcome.
      if (attempt.isSent && REPEATS[method] === "once") continue;
      attempt.timeOut(`no answer, and ${endpoint} is the leader`);
    }
  }

  /**
   * Returns the attempts at silent nodes that should go to `leader` instead. A node can have
   * several addresses, so a request that was sent needs evidence that `leader` is another node: a
   * later epoch or, failing that, a separate entry in the configured endpoints.
   */
  #findMisdirected(leader: Leader): Watched[] {
    const { endpoints, roles } = this.#context;
    return [...this.#watched.values()].filter(({ attempt: { endpoint, isSent }, epoch }) => {
      if (endpoint === leader.endpoint || !this.#silent.has(endpoint)) return false;
      if (!isSent) return true;
      const role = roles?.roleOf(endpoint);
      if (role?.status === "follower") return false;
      const ledIn = role?.status === "leader" ? role.epoch : epoch;
      if (ledIn !== undefined) return leader.epoch !== undefined && leader.epoch > ledIn;
      return endpoints.includes(endpoint) && endpoints.includes(leader.endpoint);
    });
  }

  /** A probe would otherwise keep the process alive. */
  #stopProbes(): void {
    for (const probe of this.#probes.values()) probe.abandon("no attempt is overdue", "keep");
  }
}
