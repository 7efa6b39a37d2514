/**
 * Returns SQL whose result `pg` delivers as an unchanged string. The pool's `query` takes only SQL
 * and values, so a statement cannot bring its own parsers. An application may trim or convert
 * `text`, but has no reason to parse `cstring`, which no column can have.
 */
export function formatUnparsed(expression: string): string {
  return `textout((${expression})::text)`;
}
