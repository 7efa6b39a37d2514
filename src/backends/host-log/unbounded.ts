/**
 * Marks the backends whose log cannot have a size limit, so that a late snapshot cannot let it fill
 * up. The mark is not part of `LogBackend`, because it is only for this package's backends.
 */

/** An enumerable property survives a wrapper such as `{ ...backend, trim }`. */
const UNBOUNDED = Symbol.for("tsoracle.unboundedLog");

export function markUnbounded<Backend extends object>(backend: Backend): Backend {
  return Object.assign(backend, { [UNBOUNDED]: true });
}

export function isUnbounded(backend: object): boolean {
  return UNBOUNDED in backend;
}
