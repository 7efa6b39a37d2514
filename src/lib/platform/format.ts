/** Formats counts, sizes, durations and times for messages and reports. */

export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

/** The latest time that a `Date` can represent, in ms since the Unix epoch. */
export const DATE_MS_MAX = 8_640_000_000_000_000;

/** Rounds to a whole number and groups the digits: `12,345`. */
export function formatCount(count: number | bigint): string {
  return `${typeof count === "number" ? Math.round(count) : count}`.replace(
    /\B(?=(\d{3})+$)/g,
    ",",
  );
}

/** Formats a count with its noun: `3 calls`, `1 call`. */
export function counted(count: number | bigint, one: string, many = `${one}s`): string {
  return `${formatCount(count)} ${Number(count) === 1 ? one : many}`;
}

/** Formats a size in MiB: `2,048 MiB`. */
export function formatSize(bytes: number | bigint): string {
  return `${formatCount(Number(bytes) / 2 ** 20)} MiB`;
}

/** Like `formatSize`, but in KiB below 1 MiB. */
export function formatSmallSize(bytes: number | bigint): string {
  return bytes < 2 ** 20 ? `${formatCount(Number(bytes) / 2 ** 10)} KiB` : formatSize(bytes);
}

/** Formats a duration as `250 ms` or, from one second, with `digits` decimals: `3 s`, `3.2 s`. */
export function formatElapsed(ms: number, digits = 0): string {
  return ms < 1_000 ? `${Math.round(ms)} ms` : `${(ms / 1_000).toFixed(digits)} s`;
}

/** Formats a time in ISO 8601, or as a number of ms if it is beyond the range of `Date`. */
export function isoTime(ms: number): string {
  return ms <= DATE_MS_MAX ? new Date(ms).toISOString() : `${ms} ms`;
}
