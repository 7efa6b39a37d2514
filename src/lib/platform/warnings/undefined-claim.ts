import { warnOnce } from "./warn-once.ts";

/** Warns of `claim: undefined`, which is usually a misspelled property such as `order.ID`. */
export function warnOfUndefinedClaim(owner: string, options: { readonly claim?: unknown }): void {
  if (Object.hasOwn(options, "claim") && options.claim === undefined) {
    warnOnce(
      "TSO_UNDEFINED_CLAIM",
      `${owner} was given claim: undefined, so it allocates new values on every call; pass a string or omit the option`,
    );
  }
}
