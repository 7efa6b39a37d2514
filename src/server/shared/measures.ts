/** What a server measures beside its `Counters`, for monitoring. */
import { DURATION_BOUNDS_S, Histogram, RecentValues } from "../../base/measures.ts";
import type { Field, UnaryCall } from "../../grpc/core/service.ts";
import { Status, statusName } from "../../grpc/core/status.ts";
import type { CallCount } from "../rpc/readings.ts";
import type { Failure } from "./answer.ts";

/** Answers and counts the calls of one method. */
export class MethodMeter {
  readonly method: string;
  /** Requests that could be decoded, also those that this node refuses. */
  requests = 0;
  /** Numbers of sequences that were granted. */
  values = 0;
  /** Requests refused because there are as many sequences as the limit allows. */
  keyLimit = 0;
  /** Calls that have ended, by the number of their status. */
  readonly #ended = new Array<number>(STATUSES).fill(0);

  constructor(method: string) {
    this.method = method;
  }

  reply(call: UnaryCall, message: Uint8Array, trailers?: readonly Field[]): void {
    this.#end(call, Status.OK);
    call.reply(message, trailers);
  }

  fail(call: UnaryCall, { code, details, trailers }: Failure): void {
    this.#end(call, code);
    call.fail(code, details, trailers);
  }

  /** Counts a call that was answered elsewhere: a streaming one. */
  count(status: Status): void {
    this.#ended[status] = (this.#ended[status] ?? 0) + 1;
  }

  /** A client that has cancelled its call gets no status. */
  #end({ isAwaited }: UnaryCall, status: Status): void {
    this.count(isAwaited ? status : Status.CANCELLED);
  }

  get calls(): readonly CallCount[] {
    return this.#ended.flatMap((count, code) =>
      count === 0 ? [] : [{ method: this.method, status: statusName(code), count }],
    );
  }
}

const STATUSES = Object.keys(Status).length;

/** Extensions of the window that had no effect, by reason. */
export interface ExtensionsIgnored {
  notLeader: number;
  epochMismatch: number;
  notAdvanced: number;
}

export class Measures {
  /** Events of the driver's leadership. */
  leadershipChanges = 0;
  readonly commits = new Histogram(DURATION_BOUNDS_S);
  readonly confirmations = new Histogram(DURATION_BOUNDS_S);
  readonly takeOvers = new RecentValues();
  /** Those that timestamps needed, not leases. */
  readonly extensions = new RecentValues();
  readonly extensionsIgnored: ExtensionsIgnored = {
    notLeader: 0,
    epochMismatch: 0,
    notAdvanced: 0,
  };
  readonly batchKeys = new RecentValues();
  readonly #methods = new Map<string, MethodMeter>();

  /** @param path of a method that this server has: there is one meter for each. */
  meterOf(path: string): MethodMeter {
    const name = path.slice(path.lastIndexOf("/") + 1);
    let meter = this.#methods.get(name);
    if (meter === undefined) {
      meter = new MethodMeter(name);
      this.#methods.set(name, meter);
    }
    return meter;
  }

  /**
   * Counts a call that was refused before it reached its method. `path` is undefined if there is no
   * such method: its name comes from the client, and would make a label without bounds.
   */
  readonly countRefused = (path: string | undefined, code: Status): void =>
    this.meterOf(path ?? "other").count(code);

  get calls(): readonly CallCount[] {
    return [...this.#methods.values()].flatMap(({ calls }) => calls);
  }
}
