/** Orders two values as `<` does, for `sort`. Strings are ordered by their UTF-16 code units. */
export function compare<T extends bigint | number | string>(a: T, b: T): number {
  if (a < b) return -1;
  return a > b ? 1 : 0;
}
