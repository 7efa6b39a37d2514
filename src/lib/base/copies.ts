/**
 * Lets the copies of the package in one process use each other's objects. tsx loads one copy for
 * CommonJS files and another for ES modules, and bundlers and package managers make copies too.
 */
import { VERSION } from "./version.ts";

/** Returns a name that only the copies of this release share. */
export function inThisRelease(name: string): string {
  return `${name}@${VERSION}`;
}

/**
 * Makes `instanceof` accept the instances of every copy that shares its class under this name. Code
 * may then use only their public members, because each copy has separate private fields.
 */
export function shareClass(shared: { readonly prototype: object }, name: string): void {
  const brand = Symbol.for(`tsoracle.${name}`);
  Object.defineProperty(shared.prototype, brand, { value: true });
  // Subclasses inherit this method, and keep the ordinary meaning of `instanceof`.
  function hasInstance(this: unknown, value: unknown): boolean {
    if (Function.prototype[Symbol.hasInstance].call(this, value)) return true;
    if (this !== shared || typeof value !== "object" || value === null) return false;
    return Object.getPrototypeOf(value)?.[brand] === true;
  }
  Object.defineProperty(shared, Symbol.hasInstance, { value: hasInstance });
}
