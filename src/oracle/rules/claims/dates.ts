/** The dates of claims that came together, `since` of each: in a list, and as they are stored. */

import { viewOf } from "../../../base/encoding/octets.ts";
import { OracleError } from "../../../base/errors.ts";

/** In place of the date of a claim that has none. */
export const UNDATED = -1;
/** Each is stored as one more than it is, in so many octets, little-endian. */
const DATE_OCTETS = 6;
/** In the year 10889. A claim with a later date is not one of those that came together. */
export const DATE_MAX = 2 ** (8 * DATE_OCTETS) - 2;

export function encodeDates(dates: readonly number[]): Uint8Array {
  const octets = new Uint8Array(DATE_OCTETS * dates.length);
  const view = viewOf(octets);
  for (let index = 0; index < dates.length; index++) {
    const date = dates[index] as number;
    if (!(Number.isInteger(date) && date >= UNDATED && date <= DATE_MAX))
      throw new OracleError("TSO_WRONG_FORMAT", `date ${date} outside [0, ${DATE_MAX}]`);
    view.setUint32(DATE_OCTETS * index, (date + 1) >>> 0, true);
    view.setUint16(DATE_OCTETS * index + 4, Math.floor((date + 1) / 2 ** 32), true);
  }
  return octets;
}

export function decodeDates(octets: Uint8Array, count: number): number[] {
  if (octets.length !== DATE_OCTETS * count)
    throw new OracleError("TSO_WRONG_FORMAT", `${octets.length} octets are not ${count} dates`);
  const view = viewOf(octets);
  const dates = new Array<number>(count);
  for (let index = 0, at = 0; index < count; index++, at += DATE_OCTETS)
    dates[index] = view.getUint32(at, true) + view.getUint16(at + 4, true) * 2 ** 32 - 1;
  return dates;
}
