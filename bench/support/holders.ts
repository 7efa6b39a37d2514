/** Callers that acquire and release leases. The same code counts and checks both sides of a ratio. */
import { AwaitingCaller } from "./awaiting-caller.ts";

export interface Holder {
  /** Acquires the lease and releases it. Resolves with its fencing token, unless either fails. */
  cycle(): Promise<bigint>;
  close?(): Promise<void>;
}

/** Opens a holder for each concurrent caller. Only a complete cycle counts as a call. */
export function holdersCaller(
  open: (index: number) => Promise<Holder>,
  closeShared?: () => Promise<void>,
): AwaitingCaller {
  const idle: Holder[] = [];
  let opened = 0;
  const ask = async (): Promise<bigint> => {
    const holder = idle.pop() ?? (await open(opened++));
    const token = await holder.cycle();
    idle.push(holder);
    return token;
  };
  return new AwaitingCaller(ask, async () => {
    for (const holder of idle) await holder.close?.();
    await closeShared?.();
  });
}

/** Checks that the successive holders of one name have increasing tokens. */
export class TokenOrder {
  #last = 0n;

  /** Call this while the lease is held. */
  check(token: bigint): void {
    if (token <= this.#last) throw new RangeError(`the token ${token} came after ${this.#last}`);
    this.#last = token;
  }
}
