/**
 * Other languages read a JSON number without an exponent as exact. Beyond 2^53, a double stands
 * for many integers, so it is always written with an exponent.
 */

/** Strings are matched so that digits inside them are skipped. */
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/g;

/** Whether a double is too large to hold every integer near it. */
export function isImprecise(value: number): boolean {
  return Math.abs(value) > Number.MAX_SAFE_INTEGER;
}

export function formatNumber(value: number): string {
  return Math.abs(value) > 2 ** 53 ? value.toExponential() : String(value);
}

/** Like `JSON.stringify`, but writes numbers with `formatNumber`. */
export function stringifyJson(
  value: unknown,
  replacer?: (name: string, value: unknown) => unknown,
): string {
  const json = JSON.stringify(value, replacer);
  if (!/(?:^|[:,[])-?\d{16}/.test(json)) return json;
  return json.replace(STRING_OR_NUMBER, (token) =>
    token.startsWith('"') ? token : formatNumber(Number(token)),
  );
}
