/** One process of a host, with its timers and an unreliable connection to the log. */
import type { LogBackend } from "../../../src/backends/host-log/options.ts";
import type { Timers } from "../../../src/lib/platform/timers.ts";
import { extendTimers } from "../../../src/testing/failover/idle-timers.ts";
import type { Hosts } from "./hosts.ts";

type Operation = Exclude<keyof LogBackend, "isConsecutive" | "location">;

export const REQUEST_FAULTS = [
  "lose request",
  "lose reply",
  "delay request",
  "delay reply",
  "repeat late",
  "fail but arrive late",
] as const;

/** A fault of one future request. */
interface RequestFault {
  readonly operation: Operation;
  /** The number of requests for this operation to let through before the fault. */
  readonly skips: number;
  readonly fault: (typeof REQUEST_FAULTS)[number];
  readonly ms: number;
}

export class FaultyProcess implements LogBackend {
  readonly timers: Timers;
  readonly isConsecutive: boolean | undefined;
  /** Whether requests are delayed, repeated and lost. */
  isFaulty = false;
  /** When a read ends. With "never", it continues after a failover, which violates the contract. */
  readEnds: "after a page" | "with its connection" | "never" = "after a page";
  canSave = true;
  readonly #hosts: Hosts;
  #pausedUntil = 0;
  #cutUntil = 0;
  #readsHeldUntil = 0;
  /** The faults of the next requests of each operation, in order. */
  readonly #planned = new Map<Operation, (RequestFault | undefined)[]>();

  constructor(hosts: Hosts) {
    const clockOffMs = hosts.prng.below(300);
    const after = (ms: number, run: () => void) => {
      const fire = () => {
        const leftMs = this.#pausedUntil - hosts.timers.now();
        if (leftMs <= 0) run();
        else if (!this.isKilled) cancel = hosts.timers.after(leftMs, fire);
      };
      let cancel = hosts.timers.after(ms, fire);
      return () => cancel();
    };
    const timers = extendTimers({
      now: hosts.timers.now,
      after,
      soon: (run) => void after(0, run),
    });
    this.timers = { ...timers, wall: () => Math.floor(timers.wall()) - clockOffMs };
    this.isConsecutive = hosts.backend.isConsecutive;
    this.#hosts = hosts;
  }

  get isKilled(): boolean {
    return this.#pausedUntil === Number.POSITIVE_INFINITY;
  }

  /** Stops the process, permanently for `Infinity`. Its requests in flight still arrive. */
  pause(ms: number): void {
    this.#pausedUntil = Math.max(this.#pausedUntil, this.#hosts.timers.now() + ms);
  }

  /** Delays all requests until `ms` have passed, while the process keeps running. */
  cut(ms: number): void {
    this.#cutUntil = this.#hosts.timers.now() + ms;
  }

  /** Delays only reads, so that the process falls behind while its appends still arrive. */
  holdReads(ms: number): void {
    this.#readsHeldUntil = this.#hosts.timers.now() + ms;
  }

  plan(fault: RequestFault): void {
    const faults = this.#planned.get(fault.operation) ?? [];
    faults[fault.skips] = fault;
    this.#planned.set(fault.operation, faults);
  }

  append(bytes: Uint8Array): Promise<number> {
    return this.#send("append", () => this.#hosts.backend.append(bytes));
  }

  /** Builds a page from two requests, so that a trim can occur between them. */
  async *read(from: number, signal: AbortSignal): ReturnType<LogBackend["read"]> {
    const fetch = (position: number, count: number) =>
      this.#send("read", async () => {
        for await (const page of this.#hosts.backend.read(position, signal)) {
          return page.slice(0, count);
        }
        return [];
      });
    const { failovers } = this.#hosts.log;
    const head = await fetch(from, 2);
    const [, last] = head;
    const page = last === undefined ? head : [...head, ...(await fetch(last.position + 1, 50))];
    yield page;
    if (this.#isUnlucky(0.1)) yield page;
    let through = page.at(-1)?.position ?? from - 1;
    while (this.readEnds !== "after a page" && !signal.aborted) {
      await this.#hosts.pass(5);
      const next = await fetch(through + 1, 50);
      if (this.readEnds !== "never" && this.#hosts.log.failovers > failovers) {
        throw new Error("the connection was lost");
      }
      if (next.length > 0) yield next;
      through = next.at(-1)?.position ?? through;
    }
  }

  saveSnapshot(position: number, bytes: Uint8Array): Promise<unknown> {
    if (!this.canSave) return Promise.reject(new Error("the request was lost"));
    return this.#send("saveSnapshot", () => this.#hosts.backend.saveSnapshot(position, bytes));
  }

  loadSnapshot(): Promise<Uint8Array | undefined> {
    return this.#send("loadSnapshot", () => this.#hosts.backend.loadSnapshot());
  }

  trim(before: number): Promise<unknown> {
    return this.#send("trim", () => this.#hosts.backend.trim(before));
  }

  async #send<T>(operation: Operation, request: () => Promise<T>): Promise<T> {
    const hosts = this.#hosts;
    const drawMs = () => hosts.prng.below(this.#isUnlucky(0.01) ? 2_500 : 4);
    const resume = (ms: number) => new Promise<void>((resolve) => this.timers.after(ms, resolve));
    await resume(0);
    const { fault, ms = 0 } = this.#planned.get(operation)?.shift() ?? {};
    const heldUntil = Math.max(this.#cutUntil, operation === "read" ? this.#readsHeldUntil : 0);
    await hosts.pass(Math.max(drawMs(), heldUntil - hosts.timers.now()));
    if (fault === "delay request") await hosts.pass(ms);
    if (fault === "repeat late" || fault === "fail but arrive late") {
      void hosts.pass(ms).then(request);
    }
    const isLost = fault === "lose request" || fault === "fail but arrive late";
    if (isLost || this.#isUnlucky(0.02)) throw new Error("the request was lost");
    if (this.#isUnlucky(0.1)) void hosts.pass(hosts.prng.pick([0, 20, 3_000])).then(request);
    const reply = await request();
    await resume(fault === "delay reply" ? ms : drawMs());
    if (fault === "lose reply" || this.#isUnlucky(0.03)) throw new Error("the reply was lost");
    return reply;
  }

  #isUnlucky(probability: number): boolean {
    return this.isFaulty && this.#hosts.prng.chance(probability);
  }
}
