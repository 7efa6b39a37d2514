/** A TCP relay in front of PostgreSQL or PgBouncer that loses, withholds and delays messages. */
import type { Socket } from "node:net";
import { reservePort } from "../processes/ports.ts";
import { FaultProxy, type Filter, type Filters } from "../wire/fault-proxy.ts";
import { type Host, urlOf } from "./postgres-server.ts";

/** What happens to one request. */
export type Fault =
  /** The request is executed, and then the connection is closed instead of answered. */
  | { readonly type: "lose-answer" }
  /** The request is executed, and the connection stays open and silent. */
  | { readonly type: "withhold-answer" }
  /** The last five bytes never arrive, and the network is cut. The database sees no close. */
  | { readonly type: "truncate" }
  /** The request is delivered late, even if its sender has closed the connection by then. */
  | { readonly type: "delay"; readonly until: Promise<unknown> };

export class Relay extends FaultProxy {
  /** Called with each chunk that a client sends. A short statement is a single chunk. */
  faultOf: (request: string) => Fault | undefined = () => undefined;
  /** The number of requests with a fault that the database has answered. */
  executed = 0;
  #isPartitioned = false;

  static async to(target: Host): Promise<Relay> {
    const relay: Relay = new Relay(await reservePort(), (near, far) => relay.#filtersOf(near, far));
    relay.reconnect(target);
    return relay;
  }

  get url(): string {
    return urlOf([this]);
  }

  /** Silently drops everything in both directions. */
  partition(): void {
    this.#isPartitioned = true;
  }

  /** Ends a partition, closes all connections, and relays new ones to `target`. */
  reconnect(target?: Host): void {
    this.#isPartitioned = false;
    this.cut();
    if (target !== undefined) this.open(`127.0.0.1:${target.port}`);
  }

  #filtersOf(near: Socket, far: Socket): Filters {
    let fault: Fault | undefined;
    const requests: Filter = {
      chunk: (request) => {
        if (this.#isPartitioned) return undefined;
        fault ??= this.faultOf(request.toString("latin1"));
        if (fault?.type === "delay") return fault.until.then(() => request);
        if (fault?.type !== "truncate") return request;
        this.partition();
        return request.subarray(0, -5);
      },
      passesEnd: () => fault === undefined,
    };
    const responses: Filter = {
      chunk: (answer) => {
        if (this.#isPartitioned) return undefined;
        if (fault === undefined) return answer;
        this.executed += 1;
        if (fault.type !== "delay" || near.destroyed) return void far.destroy();
        fault = undefined;
        return answer;
      },
      passesEnd: () => !this.#isPartitioned && fault?.type !== "withhold-answer",
    };
    return { requests, responses };
  }
}
