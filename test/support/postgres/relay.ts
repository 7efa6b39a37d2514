/** A TCP relay in front of PostgreSQL or PgBouncer that loses, withholds and delays messages. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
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

export class Relay {
  /** Called with each chunk that a client sends. A short statement is a single chunk. */
  faultOf: (request: string) => Fault | undefined = () => undefined;
  /** The number of requests with a fault that the database has answered. */
  executed = 0;
  #target: Host;
  #isCut = false;
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer({ noDelay: true }, (near) => this.#accept(near));

  private constructor(target: Host) {
    this.#target = target;
  }

  static async start(target: Host): Promise<Relay> {
    const relay = new Relay(target);
    await once(relay.#server.listen(0, "127.0.0.1"), "listening");
    return relay;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  get url(): string {
    return urlOf([this]);
  }

  /** Silently drops everything in both directions, as a network partition does. */
  cut(): void {
    this.#isCut = true;
  }

  /** Ends a cut, closes all connections, and relays new ones to `target`. */
  reconnect(target = this.#target): void {
    this.#isCut = false;
    this.#target = target;
    for (const socket of this.#sockets) socket.destroy();
  }

  close(): void {
    this.#server.close();
    this.reconnect();
  }

  #accept(near: Socket): void {
    const far = connect({ host: "127.0.0.1", port: this.#target.port, noDelay: true });
    for (const socket of [near, far]) {
      this.#sockets.add(socket);
      socket.on("error", () => undefined).on("close", () => this.#sockets.delete(socket));
    }
    let fault: Fault | undefined;
    near.on("data", (request) => {
      if (this.#isCut) return;
      fault ??= this.faultOf(request.toString("latin1"));
      if (fault?.type === "delay") void fault.until.then(() => far.write(request));
      else far.write(fault?.type === "truncate" ? request.subarray(0, -5) : request);
      if (fault?.type === "truncate") this.cut();
    });
    far.on("data", (answer) => {
      if (this.#isCut) return;
      if (fault === undefined) return void near.write(answer);
      this.executed += 1;
      if (fault.type !== "delay" || near.destroyed) return void far.destroy();
      fault = undefined;
      near.write(answer);
    });
    near.on("close", () => {
      if (fault === undefined) far.end();
    });
    far.on("close", () => {
      if (!this.#isCut && fault?.type !== "withhold-answer") near.end();
    });
  }
}
