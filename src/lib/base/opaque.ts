/**
 * The key of the property that marks an opaque type. The declarations omit most members of such a
 * type, so without this property almost any object would be assignable to it. No entry point
 * exports the key, so a value of the type must come from this package.
 */
export const OPAQUE: unique symbol = Symbol("opaque");
