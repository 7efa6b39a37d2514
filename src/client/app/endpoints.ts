/** Decides which endpoint receives a client's commands, and which its queries. */
import type { Endpoint } from "../../lib/net/endpoint.ts";

export type Purpose = "commands" | "queries";

/** The use of an endpoint, from the client's arrival until a request fails there. */
export interface Visit {
  readonly endpoint: Endpoint;
}

export class Endpoints {
  readonly #all: readonly Endpoint[];
  readonly #current: Record<Purpose, Visit>;
  /** The client moves to the endpoint with the earliest time. One that has never failed has none. */
  readonly #retryAt = new Map<Endpoint, number>();

  /** @param first the index of the endpoint to begin with */
  constructor(all: readonly Endpoint[], first: number) {
    const visit = { endpoint: all[first] as Endpoint };
    this.#all = all;
    this.#current = { commands: visit, queries: visit };
  }

  find(purpose: Purpose): Visit {
    return this.#current[purpose];
  }

  /** Returns the endpoints that could receive the commands instead of the current one. */
  listAlternatives(now: number): readonly Endpoint[] {
    const current = this.#current.commands.endpoint;
    return this.#all.filter((each) => each !== current && this.#findRetryAt(each) <= now);
  }

  /** Sends the commands to the leader. The queries stay, so that they spread over the nodes. */
  prefer(leader: Endpoint): void {
    const { commands, queries } = this.#current;
    if (commands.endpoint === leader) return;
    this.#current.commands = queries.endpoint === leader ? queries : { endpoint: leader };
  }

  /** Ends a visit. Returns false if another request has already ended it. */
  leave(visit: Visit, retryAt: number): boolean {
    const purposes = (["commands", "queries"] as const).filter((each) => this.find(each) === visit);
    if (purposes.length === 0) return false;
    this.#retryAt.set(visit.endpoint, retryAt);
    const endpoint = this.#chooseAfter(visit.endpoint);
    const ongoing = Object.values(this.#current).filter((each) => each !== visit);
    const next = ongoing.find((each) => each.endpoint === endpoint) ?? { endpoint };
    for (const purpose of purposes) this.#current[purpose] = next;
    return true;
  }

  /** Among equally good endpoints, the next one in the list wins, so that clients stay spread. */
  #chooseAfter(left: Endpoint): Endpoint {
    const after = this.#all.indexOf(left) + 1;
    return [...this.#all.slice(after), ...this.#all.slice(0, after)].reduce((best, each) =>
      this.#findRetryAt(each) < this.#findRetryAt(best) ? each : best,
    );
  }

  #findRetryAt(endpoint: Endpoint): number {
    return this.#retryAt.get(endpoint) ?? Number.NEGATIVE_INFINITY;
  }
}
