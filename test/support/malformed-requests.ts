/** Generates the faulty JSON requests that a hand-written machine's validation must withstand. */

/**
 * Values as JSON text, because `JSON.stringify` cannot write all of them: `1e999` parses as
 * `Infinity`, which a JSON snapshot turns into `null`. The last value throws in a template string.
 */
const VALUES = ["null", "true", "0", "1.5", "1e999", '""', '"7"', "[]", "{}", '{"toString":0}'];

/**
 * Returns request bodies that differ from one of the `valid` requests in one field, which is
 * missing, null or of another type. The field can also belong to one of the other requests. Bodies
 * that are not JSON objects are included. A few results are valid, such as `"7"` for a string.
 */
export function listMalformedRequests(...valid: readonly object[]): string[] {
  const bodies = new Set(["", "{", ...VALUES]);
  const fields = new Set(valid.flatMap((request) => Object.keys(request)));
  for (const request of valid) {
    for (const field of fields) {
      const others = Object.entries(request)
        .filter(([name]) => name !== field)
        .map(([name, value]) => `"${name}":${JSON.stringify(value)}`);
      if (field in request) bodies.add(`{${others.join()}}`);
      for (const value of VALUES) bodies.add(`{${[...others, `"${field}":${value}`].join()}}`);
    }
  }
  return [...bodies];
}
