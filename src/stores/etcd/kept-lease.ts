import type { LeaseKeepAliveResponse } from "../../gen/etcdserverpb/rpc.ts";
import { pause, within } from "../../timers.ts";
import type { Members } from "./members.ts";
import { METHODS } from "./wire.ts";

/** Pause after a member did not answer, ms. */
const RETRY_MS = 200;

export interface KeptLeaseOptions {
  readonly members: Members;
  readonly id: bigint;
  readonly seconds: number;
  /** The lease has ended, and whatever was bound to it is gone. */
  readonly onEnd: () => void;
}

/** Prolongs a lease of etcd until it is stopped, beside all other requests. */
export class KeptLease {
  readonly id: bigint;
  readonly #stopping = new AbortController();

  constructor(options: KeptLeaseOptions) {
    this.id = options.id;
    void this.#keep(options);
  }

  get isStopped(): boolean {
    return this.#stopping.signal.aborted;
  }

  stop(): void {
    this.#stopping.abort();
  }

  async #keep({ members, id, seconds, onEnd }: KeptLeaseOptions): Promise<void> {
    const everyMs = (seconds * 1_000) / 3;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      const member = members.preferred;
      let leftSeconds: bigint | undefined;
      const onAnswer = ({ ttl }: LeaseKeepAliveResponse): boolean => {
        leftSeconds = ttl;
        return true;
      };
      await within(
        [signal],
        (until) => members.follow(METHODS.leaseKeepAlive, { id }, { onAnswer, signal: until }),
        everyMs,
      );
      if (leftSeconds === 0n) return signal.aborted ? undefined : onEnd();
      if (leftSeconds === undefined && !signal.aborted) members.leave(member);
      await pause(leftSeconds === undefined ? RETRY_MS : everyMs, signal);
    }
  }
}
