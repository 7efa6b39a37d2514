/** Adds the method by which `await using` closes an object. */
export function addDispose<T extends { close(): Promise<void> }>(object: T): T & AsyncDisposable {
  return Object.assign(object, { [Symbol.asyncDispose]: () => object.close() });
}
