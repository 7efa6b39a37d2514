/** Whether something grows with the number of requests. */
import { median } from "../figures.ts";

export interface Sample {
  readonly requests: number;
  readonly value: number;
}

export interface Growth {
  readonly perRequest: number;
  /** From the first to the last of the samples that count. */
  readonly inAll: number;
}

/**
 * How the value grows once the first third of the samples is over, which is the time to warm up. It
 * is the median slope between two samples, so that a single one changes little.
 */
export function growthOf(samples: readonly Sample[]): Growth {
  const warm = samples.slice(Math.ceil(samples.length / 3));
  const slopes = warm.flatMap((from, index) =>
    warm.slice(index + 1).map((to) => (to.value - from.value) / (to.requests - from.requests)),
  );
  const perRequest = median(slopes);
  const requests = (warm.at(-1)?.requests ?? 0) - (warm[0]?.requests ?? 0);
  return { perRequest, inAll: perRequest * requests };
}
