/** Estimates how a value grows with the number of requests. */
import { median } from "../figures.ts";

export interface Sample {
  readonly requests: number;
  readonly value: number;
}

export interface Growth {
  readonly perRequest: number;
  /** The total growth from the first to the last sample after the warm-up. */
  readonly inAll: number;
}

/**
 * Estimates the growth, ignoring the first third of the samples as warm-up. Uses the median slope
 * over all pairs of samples, so that a single outlier has little effect.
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
