/** Generates one process's load, with callers that make requests at random intervals. */

import type { Endpoint } from "../../lib/net/endpoint.ts";
import type { ClientTls } from "../../lib/net/tls.ts";
import { pause } from "../../lib/platform/timers.ts";
import { Caller } from "./caller.ts";
import { BATCH_KEYS, type Call, SINGLE_KEYS } from "./rules/history.ts";

export interface LoadPlan {
  readonly process: number;
  readonly endpoints: readonly [Endpoint, ...Endpoint[]];
  readonly tls: ClientTls | undefined;
  readonly token: string | undefined;
  readonly timeoutMs: number;
  readonly callers: number;
  /** The combined rate of all callers in this process. */
  readonly callsPerSecond: number;
  /** The number of values in each sequence block. */
  readonly blockSize: number;
}

/** Runs the load until `signal` is aborted and every caller's last call has finished. */
export async function runLoad(
  plan: LoadPlan,
  record: (call: Call) => void,
  signal: AbortSignal,
): Promise<void> {
  const { process, endpoints, tls, token, timeoutMs } = plan;
  const names = Array.from({ length: plan.callers }, (_, index) => `${process}.${index + 1}`);
  await Promise.all(
    names.map(async (name) => {
      const caller = new Caller({ name, endpoints, tls, token, timeoutMs, record });
      for (let at = performance.now(); ;) {
        // A caller does not catch up after a call that took longer than its interval.
        const intervalMs = (2_000 * Math.random() * plan.callers) / plan.callsPerSecond;
        at = Math.max(at + intervalMs, performance.now());
        if (!(await pause(at - performance.now(), signal))) break;
        await callAny(caller, plan);
      }
      caller.close();
    }),
  );
}

/** Most calls are for timestamps, as they are in production. */
async function callAny(caller: Caller, { endpoints, blockSize }: LoadPlan): Promise<void> {
  const kind = Math.random();
  const anyNode = pick(endpoints);
  if (kind < 0.5) {
    await caller.callLeader("getTs", { count: pick([1, 1, 1, 100]) });
  } else if (kind < 0.6) {
    await caller.callNode(anyNode, "getTs", { count: 1 });
  } else if (kind < 0.7) {
    await caller.callLeader("getSafeFrontier", {});
  } else if (kind < 0.8) {
    await caller.callNode(anyNode, "getCurrentMaxSafe", {});
  } else if (kind < 0.9) {
    await caller.callLeader("getSeq", { key: pick(SINGLE_KEYS), count: blockSize });
  } else {
    await caller.callLeader("getSeqBatch", { entries: createBatch(blockSize) });
  }
}

/** Returns a batch request for `count` values of each of the batch sequences. */
export function createBatch(count: number): { readonly key: string; readonly count: number }[] {
  return BATCH_KEYS.map((key) => ({ key, count }));
}

function pick<T>(items: readonly [T, ...T[]]): T {
  return items[Math.floor(Math.random() * items.length)] ?? items[0];
}
