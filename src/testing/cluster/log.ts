/**
 * The `ReplicatedLog` of a simulated process, for servers and applications in that process. Each
 * call becomes an input of the process, whose turns settle the promises.
 */
import type { Epoch } from "../../lib/base/epoch.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { Watched } from "../../lib/base/watched.ts";
import type { Leadership, ProposalOutcome, ReplicatedLog } from "../../log.ts";
import type { RequestNumber } from "../../paxos/core/model/effects.ts";
import type { Answered, Settled, TurnInput } from "../../paxos/turn/actions.ts";
import type { Cluster } from "./cluster.ts";
import type { RequestWatcher } from "./observed.ts";
import type { SimulatedProcess } from "./process.ts";

export class SimulatedLog implements ReplicatedLog {
  readonly membersWithoutFormat: ReplicatedLog["membersWithoutFormat"];
  readonly #cluster: Cluster;
  readonly #process: SimulatedProcess;
  readonly #watcher: RequestWatcher;
  readonly #proposals = new Map<RequestNumber, (outcome: ProposalOutcome) => void>();
  readonly #questions = new Map<RequestNumber, (ok: boolean) => void>();
  readonly #leadership = new Watched<Leadership>({ role: "unknown" });
  #requests = 0;

  /** @param membersWithoutFormat see `ReplicatedLog.membersWithoutFormat` */
  constructor(
    cluster: Cluster,
    process: SimulatedProcess,
    watcher: RequestWatcher,
    membersWithoutFormat?: ReplicatedLog["membersWithoutFormat"],
  ) {
    this.membersWithoutFormat = membersWithoutFormat;
    this.#cluster = cluster;
    this.#process = process;
    this.#watcher = watcher;
  }

  /** The number of pending proposals, barriers and confirmations. */
  get open(): number {
    return this.#proposals.size + this.#questions.size;
  }

  propose(
    command: Uint8Array,
    { epoch, signal }: Parameters<ReplicatedLog["propose"]>[1] = {},
  ): Promise<ProposalOutcome> {
    if (signal?.aborted === true) {
      return Promise.resolve({ type: "not-applied", reason: "aborted" });
    }
    const id = this.#nextRequest();
    return new Promise((resolve) => {
      if (!this.#process.alive) return; // never settles: the caller died with this process
      this.#proposals.set(id, resolve);
      signal?.addEventListener("abort", () => this.#put({ type: "abandon", id }), { once: true });
      const payload = new Uint8Array(command);
      this.#watcher.proposed(this.#process, id, payload);
      this.#put({ type: "propose", id, payload, epoch });
    });
  }

  async barrier({ signal }: { readonly signal?: AbortSignal | undefined } = {}): Promise<void> {
    signal?.throwIfAborted();
    const ok = await this.#ask("read", (id) => ({ type: "read", id }));
    if (!ok) {
      throw new OracleError("TSO_NO_LEADER", "no leader has confirmed in time that it still leads");
    }
  }

  confirm(epoch: Epoch): Promise<boolean> {
    return this.#ask("confirm", (id) => ({ type: "confirm", id, epoch }));
  }

  leadership({
    signal,
  }: {
    readonly signal?: AbortSignal | undefined;
  } = {}): AsyncIterable<Leadership> {
    return this.#leadership.values(signal);
  }

  led(leadership: Leadership): void {
    this.#leadership.set(leadership);
  }

  settled(settled: readonly Settled[]): void {
    for (const { id, outcome } of settled) {
      this.#proposals.get(id)?.(outcome);
      this.#proposals.delete(id);
    }
  }

  answered(answered: readonly Answered[]): void {
    for (const { id, ok } of answered) {
      this.#questions.get(id)?.(ok);
      this.#questions.delete(id);
    }
  }

  #ask(kind: "read" | "confirm", input: (id: RequestNumber) => TurnInput): Promise<boolean> {
    const id = this.#nextRequest();
    return new Promise((resolve) => {
      if (!this.#process.alive) return;
      this.#questions.set(id, resolve);
      this.#watcher.asked(this.#process, id, kind);
      this.#put(input(id));
    });
  }

  /**
   * Delivers the input in a separate event, so that a violation ends the run instead of rejecting
   * one of the application's promises.
   */
  #put(input: TurnInput): void {
    const process = this.#process;
    this.#cluster.at(this.#cluster.now, { type: "input", process, input });
  }

  #nextRequest(): RequestNumber {
    this.#requests += 1;
    return this.#requests as RequestNumber;
  }
}
