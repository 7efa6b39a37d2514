/** A header field. Its strings have one character per octet. */
export type Field = readonly [name: string, value: string];

/** The size of a field in a table or list: its octets, and 32 for the overhead (RFC 7541, 4.1). */
export function sizeOf(field: Field): number {
  return field[0].length + field[1].length + 32;
}
