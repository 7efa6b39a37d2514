/** Keeps state where every copy of the package in this process finds it. */

/**
 * Returns the process's registry of this name, or adopts `empty` as that registry. Other releases
 * may share the registry, so a change to its contents needs a new name.
 */
export function shareRegistry<T extends object>(name: string, empty: T): T {
  const key = Symbol.for(`tsoracle.${name}`);
  if (!(key in globalThis)) Object.defineProperty(globalThis, key, { value: empty });
  return Reflect.get(globalThis, key);
}
