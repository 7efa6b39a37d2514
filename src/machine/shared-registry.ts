/** Keeps facts about an application's objects where every copy of the package finds them. */

/**
 * Returns the process's registry of this name, or adopts `empty` as that registry. A command or a
 * table can come from one copy of the package, and be passed to `defineMachine` of another. Other
 * releases may share the registry, so a change to its contents needs a new name.
 */
export function shareRegistry<T extends object>(name: string, empty: T): T {
  const key = Symbol.for(`tsoracle.${name}`);
  if (!(key in globalThis)) Object.defineProperty(globalThis, key, { value: empty });
  return Reflect.get(globalThis, key);
}
